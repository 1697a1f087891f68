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
