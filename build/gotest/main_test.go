// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package main

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

const events = `{"Action":"run","Package":"p","Test":"TestA"}
{"Action":"output","Package":"p","Test":"TestA","Output":"chatter\n"}
{"Action":"pass","Package":"p","Test":"TestA","Elapsed":0.1}
{"Action":"output","Package":"p","Test":"TestB","Output":"=== RUN   TestB\n"}
{"Action":"output","Package":"p","Test":"TestB","Output":"    b_test.go:7: this kernel has no vlan\n"}
{"Action":"output","Package":"p","Test":"TestB","Output":"--- SKIP: TestB (0.00s)\n"}
{"Action":"skip","Package":"p","Test":"TestB"}
{"Action":"output","Package":"p","Test":"TestC","Output":"    c_test.go:9: got 1, want 2\n"}
{"Action":"fail","Package":"p","Test":"TestC","Elapsed":0.2}
go: some message
{"Action":"pass","Package":"p","Elapsed":1.5}
`

func TestReport(t *testing.T) {
	var out strings.Builder
	r := newReport(&out)
	if err := r.read(strings.NewReader(events)); err != nil {
		t.Fatal(err)
	}
	if err := r.summary(true); err != nil {
		t.Fatalf("a skip for the kernel's sake was refused: %v", err)
	}
	want := `FAIL p TestC (0.2s)
    c_test.go:9: got 1, want 2
go: some message
ok   p (1.5s)
skip p TestB: this kernel has no vlan
1 tests passed, 1 skipped
`
	if out.String() != want {
		t.Errorf("got\n%s\nwant\n%s", out.String(), want)
	}
}

// After a timeout, or a panic in another goroutine, the running test gets no event of its own.
func TestCrash(t *testing.T) {
	const crashed = `{"Action":"output","Package":"p/q","Test":"TestOther","Output":"still running\n"}
{"Action":"output","Package":"p","Test":"TestA","Output":"panic: nil pointer\n"}
{"Action":"output","Package":"p","Output":"exit status 2\n"}
{"Action":"fail","Package":"p","Elapsed":1.5}
`
	var out strings.Builder
	if err := newReport(&out).read(strings.NewReader(crashed)); err != nil {
		t.Fatal(err)
	}
	if want := "FAIL p TestA (did not finish)\npanic: nil pointer\nFAIL p  (1.5s)\nexit status 2\n"; out.String() != want {
		t.Errorf("got\n%s\nwant\n%s", out.String(), want)
	}
}

func TestSkipWithoutKernelReason(t *testing.T) {
	const skipped = `{"Action":"output","Package":"p","Test":"TestB","Output":"    b_test.go:7: strace is missing\n"}
{"Action":"skip","Package":"p","Test":"TestB"}
`
	for strict, refused := range map[bool]bool{true: true, false: false} {
		r := newReport(&strings.Builder{})
		if err := r.read(strings.NewReader(skipped)); err != nil {
			t.Fatal(err)
		}
		if err := r.summary(strict); (err != nil) != refused {
			t.Errorf("strict %v: error %v", strict, err)
		}
	}
}

func TestFailuresAreListedOnceEach(t *testing.T) {
	const failed = `{"Action":"fail","Package":"q","Test":"TestB/row"}
{"Action":"fail","Package":"q","Test":"TestB"}
{"Action":"fail","Package":"q","Test":"TestA"}
{"Action":"fail","Package":"q"}
{"Action":"output","Package":"crashed","Test":"TestC/row","Output":"panic: nil pointer\n"}
{"Action":"fail","Package":"crashed"}
{"Action":"fail","Package":"broken"}
{"Action":"pass","Package":"later"}
`
	var out strings.Builder
	r := newReport(&out)
	require.NoError(t, r.read(strings.NewReader(failed)))
	out.Reset()

	r.listFailures()

	assert.Equal(t, `
Failed:
  broken (did not compile, or failed outside its tests)
  crashed TestC
  q TestA
  q TestB
`, out.String())
}

func TestSummaryOfASkip(t *testing.T) {
	const (
		hint   = "A cached skip repeats an earlier run. If you have since removed its cause, run: go clean -testcache\n"
		totals = "0 tests passed, 1 skipped\n"
	)
	for name, c := range map[string]struct {
		reason, result string
		strict         bool
		want           string
	}{
		"fresh":                  {reason: "no nft", result: "0.1s", want: "skip p TestA: no nft\n" + totals},
		"cached":                 {reason: "no nft", result: "(cached)", want: "skip p TestA (cached): no nft\n" + hint + totals},
		"cached, for the kernel": {reason: "old kernel", result: "(cached)", want: "skip p TestA (cached): old kernel\n" + totals},
		"refused in CI":          {reason: "no nft", result: "0.1s", strict: true, want: "skip p TestA: no nft\n" + totals + "\nFailed:\n  p TestA\n"},
	} {
		t.Run(name, func(t *testing.T) {
			var out strings.Builder
			r := newReport(&out)
			require.NoError(t, r.read(strings.NewReader(`{"Action":"output","Package":"p","Test":"TestA","Output":"`+c.reason+`\n"}
{"Action":"skip","Package":"p","Test":"TestA"}
{"Action":"output","Package":"p","Output":"ok p `+c.result+`\n"}
{"Action":"pass","Package":"p"}
`)))
			out.Reset()

			err := r.summary(c.strict)

			assert.Equal(t, c.strict, err != nil, "whether the skip is an error: %v", err)
			assert.Equal(t, c.want, out.String())
		})
	}
}

// TestRun runs the real go command on this package and on one that does not exist. It passes the
// Makefile's flags, so that it finds the standard library in the build cache.
func TestOneExtraJobUnlessTheUserChoosesANumber(t *testing.T) {
	assert.Equal(t, []string{"-p=3"}, jobs(2, ""))
	assert.Equal(t, []string{"-p=9"}, jobs(8, "-buildvcs=auto -skip=TestA"))
	assert.Empty(t, jobs(2, "-buildvcs=auto -p=1"))
	assert.Empty(t, jobs(2, "--p=1"))
}

func TestRun(t *testing.T) {
	var out strings.Builder
	if err := run(t.Context(), []string{"-trimpath", "-vet=off", "-run", "^TestReport$", "."}, &out, true); err != nil {
		t.Fatalf("run the tests: %v\n%s", err, out.String())
	}
	if !strings.HasSuffix(out.String(), "1 tests passed, 0 skipped\n") {
		t.Errorf("got %q", out.String())
	}
	if err := run(t.Context(), []string{"./missing"}, &out, true); err == nil {
		t.Error("a package that does not exist passed")
	}
	if want := "Failed:\n  ./missing (did not compile, or failed outside its tests)\n"; !strings.HasSuffix(out.String(), want) {
		t.Errorf("got %q, want it to end with %q", out.String(), want)
	}
}

func TestOnlyCIBypassesTheCache(t *testing.T) {
	// The user's flags may include -count=1. An empty value would not override "go env -w".
	t.Setenv("GOFLAGS", "-buildvcs=false")
	for strict, want := range map[bool]bool{false: true, true: false} {
		var out strings.Builder
		for range 2 {
			out.Reset()
			if err := run(t.Context(), []string{"-trimpath", "-vet=off", "-run", "^TestReport$", "."}, &out, strict); err != nil {
				t.Fatalf("run the tests: %v\n%s", err, out.String())
			}
		}
		if cached := strings.Contains(out.String(), "(cached)"); cached != want {
			t.Errorf("strict %t: the second run printed %q, want cached to be %t", strict, out.String(), want)
		}
	}
}
