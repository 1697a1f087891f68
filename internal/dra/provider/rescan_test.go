// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package provider

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"testing"

	"github.com/weftnet/weft/internal/eventually"
)

// A problem is reported when it appears, changes and ends.
func TestProblems(t *testing.T) {
	var reported []string
	report := func(about string, err error) {
		if err != nil {
			about += ": " + err.Error()
		}
		reported = append(reported, about)
	}
	l := New(0, Config{Report: report, Log: slog.New(slog.DiscardHandler)})
	var before map[string]error
	for _, now := range []map[string]error{{"pf": errors.New("one")}, {"pf": errors.New("one")}, {"pf": errors.New("two")}, nil, nil} {
		l.report(before, now)
		before = now
	}
	if want := []string{"pf: one", "pf: two", "pf"}; !slices.Equal(reported, want) {
		t.Errorf("reported %q, want %q", reported, want)
	}
}

func TestPanicInAScanEndsTheLoop(t *testing.T) {
	watch := func(ctx context.Context, _ func()) error {
		<-ctx.Done()
		return nil
	}
	l := New(0, Config{Watch: watch})

	eventually.Panics(t, func(ctx context.Context) error {
		l.Scan(ctx, func(int) Result { panic("bug") }, nil)
		return nil
	})
}
