// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package plugin

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/weftnet/weft/internal/cni/cnierr"
	"github.com/weftnet/weft/internal/cni/netconf"
	"github.com/weftnet/weft/internal/cni/plugin/delegate"
)

func TestErrorMapping(t *testing.T) {
	delegate := &delegate.Error{Plugin: "pb", Command: "ADD", Code: uint(cnierr.TryLater), Msg: "pool is empty", Details: "10.0.0.0/8"}
	f := cnierr.New(cnierr.Routes, "network n", "default-route", "unreachable")
	for name, c := range map[string]struct {
		err     error
		code    cnierr.Code
		details string
	}{
		"delegate, wrapped":   {fmt.Errorf("network n: %w", delegate), cnierr.TryLater, "10.0.0.0/8"},
		"CNI error":           {f, cnierr.Routes, ""},
		"joined, first first": {errors.Join(fmt.Errorf("x: %w", delegate), f), cnierr.TryLater, "10.0.0.0/8"},
		"anything else":       {errors.New("x"), cnierr.Internal, ""},
	} {
		got := cniError("ADD", c.err)
		if cnierr.Code(got.Code) != c.code || got.Details != c.details {
			t.Errorf("%s: code %d, details %q", name, got.Code, got.Details)
		}
	}
}

func TestSafeText(t *testing.T) {
	for in, want := range map[string]string{
		"link Not Found":         "link Not-Found",
		"not found, NOT FOUND":   "not-found, NOT-FOUND",
		"İnot found":             "İnot-found",
		"notfound":               "notfound",
		"a line\nand another":    "",
		strings.Repeat("x", 1e6): "",
	} {
		got := safeText("DEL", in)
		assert.NotContains(t, got, "\n", "safeText(%.20q)", in)
		assert.LessOrEqual(t, len(got), maxErrorText, "safeText(%.20q)", in)
		if want != "" {
			assert.Equal(t, want, got, "safeText(%.20q)", in)
		}
	}
	assert.Equal(t, "not found", safeText("ADD", "not found"))
}

// Without CNI_COMMAND, weft-cni prints help, its version or a usage error.
func TestUsage(t *testing.T) {
	for name, c := range map[string]struct {
		args           []string
		code           int
		stdout, stderr string
	}{
		"nothing":           {nil, 0, "", "Without CNI_COMMAND"},
		"help":              {[]string{"--help"}, 0, "Without CNI_COMMAND", ""},
		"short help":        {[]string{"-h"}, 0, "CNI versions: 0.1.0", ""},
		"version":           {[]string{"--version"}, 0, "weft-cni v1.2.3\n", ""},
		"no argument of it": {[]string{"bogus"}, 2, "", `weft-cni: unexpected argument "bogus"`},
		"no flag of it":     {[]string{"--versions"}, 2, "", `"--versions"`},
		"too many":          {[]string{"--version", "x"}, 2, "", `"x"`},
	} {
		t.Run(name, func(t *testing.T) {
			var stdout, stderr bytes.Buffer
			code := Main(Process{
				Args:    c.args,
				Version: func() string { return "v1.2.3" },
				Getenv:  func(string) string { return "" },
				Stdin:   strings.NewReader(""),
				Stdout:  &stdout,
				Stderr:  &stderr,
			})
			assert.Equal(t, c.code, code)
			assert.Contains(t, stdout.String(), c.stdout)
			assert.Contains(t, stderr.String(), c.stderr)
			if c.stdout == "" {
				assert.Empty(t, stdout.String())
			}
			if c.stderr == "" {
				assert.Empty(t, stderr.String())
			}
		})
	}

	// Arguments from a runtime are ignored.
	var stdout bytes.Buffer
	code := Main(Process{
		Args:   []string{"bogus"},
		Getenv: func(k string) string { return map[string]string{"CNI_COMMAND": "VERSION"}[k] },
		Stdin:  strings.NewReader(""),
		Stdout: &stdout,
		Stderr: &stdout,
	})
	assert.Zero(t, code, "VERSION with an argument")
	assert.Contains(t, stdout.String(), "supportedVersions", "VERSION with an argument")
}

func TestLogger(t *testing.T) {
	dir := t.TempDir()
	file := filepath.Join(dir, "weft.log")
	if err := os.WriteFile(file, bytes.Repeat([]byte("x"), 1<<20), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(file+".1", []byte("older"), 0o600); err != nil {
		t.Fatal(err)
	}

	var stderr bytes.Buffer
	l := newLogger(&stderr, request{command: "ADD"})
	l.debug("before the conf")
	l.configure(netconf.Log{File: file, Level: "verbose", MaxSize: 1, MaxBackups: 2})
	l.warnings([]cnierr.Warning{{Object: "file x", Field: "mtu", Text: "is odd"}})
	l.debug("step\nby step")
	l.close()

	b, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	lines := strings.Split(strings.TrimSpace(string(b)), "\n")
	if len(lines) != 2 || !strings.Contains(lines[0], "warning: file x: mtu: is odd") || !strings.Contains(lines[1], "debug: step") {
		t.Errorf("log file has %q", lines)
	}
	if stderr.Len() != 0 {
		t.Errorf("logToStderr is false, but stderr has %q", stderr.String())
	}
	for name, size := range map[string]int{file + ".1": 1 << 20, file + ".2": len("older")} {
		if b, err := os.ReadFile(name); err != nil || len(b) != size {
			t.Errorf("%s: %d bytes, %v; want %d", filepath.Base(name), len(b), err, size)
		}
	}
}
