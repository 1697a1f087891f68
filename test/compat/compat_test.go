// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

// Package compat_test checks that nothing a release exposed has been removed or renamed.
//
// The files in testdata list the public surface of each release, one item per line. Never edit
// them. To record a new release, run: go test ./test/compat -record NAME
package compat_test

import (
	"errors"
	"flag"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/weftnet/weft/test/binaries"
)

var record = flag.String("record", "", "record the current surface as testdata/`NAME`.txt")

func TestReleasedSurface(t *testing.T) {
	bin := binaries.Weft(t)
	t.Chdir("../..")
	current := slices.Concat(sourceSurface(t), commandSurface(t, bin), configSurface(t))
	if *record != "" {
		slices.Sort(current)
		f, err := os.OpenFile("test/compat/testdata/"+*record+".txt", os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o644)
		must(t, err)
		_, err = f.WriteString(strings.Join(slices.Compact(slices.Clone(current)), "\n") + "\n")
		must(t, errors.Join(err, f.Close()))
	}
	releases, _ := filepath.Glob("test/compat/testdata/*.txt")
	if len(releases) == 0 {
		t.Fatal("no recorded release")
	}
	for _, release := range releases {
		for _, item := range missing(strings.Split(strings.TrimSpace(read(t, release)), "\n"), current) {
			t.Errorf("removed or changed since %s: %s", filepath.Base(release), item)
		}
	}
}

// missing returns the released items that current lacks. A "json" item lists the keys of one
// struct. Any struct with at least those keys satisfies it, so internal types can move and grow.
func missing(released, current []string) []string {
	return slices.DeleteFunc(slices.Clone(released), func(item string) bool {
		if !strings.HasPrefix(item, "json ") {
			return slices.Contains(current, item)
		}
		return slices.ContainsFunc(current, func(candidate string) bool {
			keys := strings.Fields(candidate)
			return !slices.ContainsFunc(strings.Fields(item), func(key string) bool { return !slices.Contains(keys, key) })
		})
	})
}

func TestMissing(t *testing.T) {
	got := missing(
		[]string{"flag weft --old", "flag weft --kept", "json a b", "json a c"},
		[]string{"flag weft --kept", "flag weft --older", "json a b new", "json c d"})
	if want := []string{"flag weft --old", "json a c"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func read(t *testing.T, path string) string {
	t.Helper()
	b, err := os.ReadFile(path)
	must(t, err)
	return string(b)
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
