// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package eventually

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
)

type recorder struct{ failure string }

func (*recorder) Helper() {}

func (r *recorder) Fatalf(format string, args ...any) { r.failure = fmt.Sprintf(format, args...) }

func TestPollsUntilTrue(t *testing.T) {
	calls := 0
	True(t, "the third call", func() bool { calls++; return calls == 3 })
	if calls != 3 {
		t.Errorf("got %d calls, want 3", calls)
	}
}

func TestReportsLastError(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var r recorder
		NoError(&r, "the pod", func() error { return errors.New("phase is Pending") })
		if want := "timed out after 1m0s waiting for the pod: phase is Pending"; r.failure != want {
			t.Errorf("got %q, want %q", r.failure, want)
		}
	})
}

func TestPanicMustComeBeforeTheContextEnds(t *testing.T) {
	for _, c := range []struct {
		run  func(context.Context) error
		want string
	}{
		{func(context.Context) error { panic("bug") }, ""},
		{func(context.Context) error { return nil }, "returned <nil>, want a panic"},
		{func(ctx context.Context) error { <-ctx.Done(); panic("bug") }, "the panic came only when the context ended: bug"},
	} {
		synctest.Test(t, func(t *testing.T) {
			var r recorder

			Panics(&r, c.run)

			if r.failure != c.want {
				t.Errorf("got %q, want %q", r.failure, c.want)
			}
		})
	}
}
