// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package events

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/weftnet/weft/internal/kube/rest"
)

var claim = corev1.ObjectReference{Kind: "ResourceClaim", Namespace: "team", Name: "c1", UID: "uid-c1"}

// recorder returns a Recorder and a function that sends its queue and returns the messages sent.
func recorder(t *testing.T, result func(context.Context) error) (*Recorder, func() []string) {
	t.Helper()
	var sent []string
	r := NewRecorder("n1", func(ctx context.Context, e *rest.Event) error {
		sent = append(sent, e.Message)
		return result(ctx)
	}, slog.New(slog.DiscardHandler))
	return r, func() []string {
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		sent = nil
		r.Run(ctx)
		return sent
	}
}

func TestRepeats(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		err := errors.New("unavailable")
		r, flush := recorder(t, func(context.Context) error { return err })
		expect := func(when string, want ...string) {
			for _, message := range []string{"a", "a", "b"} {
				r.Event(claim, "Warning", "R", message)
			}
			if got := flush(); !slices.Equal(got, want) {
				t.Errorf("%s: sent %q, want %q", when, got, want)
			}
		}
		expect("at first", "a", "b")
		err = nil
		expect("after a failure", "a", "b")
		expect("after a success")
		time.Sleep(rest.EventWindow)
		expect("in the next window", "a", "b")
	})
}

func TestNormalEventsDoNotDisplaceWarnings(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, flush := recorder(t, func(context.Context) error { return nil })
		for i := range 2 * maxQueued {
			r.Event(claim, "Normal", "R", fmt.Sprint(i))
		}
		r.Event(claim, "Warning", "R", "important")
		if !slices.Contains(flush(), "important") {
			t.Error("the warning was dropped")
		}
	})
}

func TestHungServerBlocksNeitherCallersNorShutdown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, flush := recorder(t, func(ctx context.Context) error { <-ctx.Done(); return ctx.Err() })
		start := time.Now()
		for i := range 10 * maxQueued {
			r.Event(claim, "Warning", "R", fmt.Sprint(i))
		}
		flush()
		if took := time.Since(start); took != flushTimeout {
			t.Errorf("took %v of simulated time, want %v", took, flushTimeout)
		}
	})
}
