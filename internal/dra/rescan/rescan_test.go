// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package rescan

import (
	"errors"
	"log/slog"
	"slices"
	"testing"
)

// A problem is reported when it appears, changes and ends.
func TestProblems(t *testing.T) {
	var told []string
	tell := func(about string, err error) {
		if err != nil {
			about += ": " + err.Error()
		}
		told = append(told, about)
	}
	l := New(0, Config{Report: tell, Log: slog.New(slog.DiscardHandler)})
	var before map[string]error
	for _, now := range []map[string]error{{"pf": errors.New("one")}, {"pf": errors.New("one")}, {"pf": errors.New("two")}, nil, nil} {
		l.report(before, now)
		before = now
	}
	if want := []string{"pf: one", "pf: two", "pf"}; !slices.Equal(told, want) {
		t.Errorf("told %q, want %q", told, want)
	}
}
