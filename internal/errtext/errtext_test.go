// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package errtext

import (
	"errors"
	"fmt"
	"slices"
	"testing"
)

func TestUnjoinFlattensOnlyJoins(t *testing.T) {
	a, b := errors.New("a"), errors.New("b")
	wrapped := fmt.Errorf("context: %w", errors.Join(a, b))
	for _, test := range []struct {
		err  error
		want []error
	}{
		{nil, nil},
		{a, []error{a}},
		{errors.Join(errors.Join(a, b), wrapped), []error{a, b, wrapped}},
	} {
		if got := Unjoin(test.err); !slices.Equal(got, test.want) {
			t.Errorf("Unjoin(%q) = %q, want %q", test.err, got, test.want)
		}
	}
}

func TestTruncateKeepsLimitAndWholeRunes(t *testing.T) {
	for _, test := range []struct{ in, suffix, want string }{
		{"abcde", "…", "abcde"},
		{"abcdef", "…", "ab…"},
		{"abcdé", "", "abcd"},
		{"a\xffb", "", "ab"},
	} {
		if got := Truncate(test.in, 5, test.suffix); got != test.want {
			t.Errorf("Truncate(%q, 5, %q) = %q, want %q", test.in, test.suffix, got, test.want)
		}
	}
}

func TestPathWritesIndexesInBrackets(t *testing.T) {
	for want, paths := range map[string][]string{
		"":                   {"", ""},
		"ipam":               {"ipam", ""},
		"[0].ips":            {"", "0.ips"},
		"ipam.routes[0].dst": {"ipam", "routes.0.dst"},
		"ranges[1][12].v6":   {"ranges[1]", "12.v6"},
	} {
		if got := Path(paths...); got != want {
			t.Errorf("Path(%q) = %q, want %q", paths, got, want)
		}
	}
}
