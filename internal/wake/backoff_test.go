// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package wake

import (
	"context"
	"testing"
	"time"
)

func TestBackoffDoublesUpToMax(t *testing.T) {
	b := Backoff{Min: time.Second, Max: 5 * time.Second}
	for range 2 {
		for n, want := range []time.Duration{time.Second, 2 * time.Second, 4 * time.Second, 5 * time.Second, 5 * time.Second} {
			if next, delay := b.Next(), b.Delay(n); next != want || delay != want {
				t.Errorf("delay %d: Next = %s and Delay = %s, want %s", n, next, delay, want)
			}
		}
		b.Reset()
	}
	if got := b.Delay(1 << 30); got != b.Max {
		t.Errorf("delay after very many failures = %s, want %s", got, b.Max)
	}
}

func TestJitterStaysWithinItsFraction(t *testing.T) {
	for jitter, want := range map[float64][2]time.Duration{0.25: {8 * time.Second, 10 * time.Second}, -0.5: {4 * time.Second, 8 * time.Second}} {
		b := Backoff{Min: 8 * time.Second, Max: 8 * time.Second, Jitter: jitter}
		seen := map[time.Duration]bool{}
		for range 100 {
			d := b.Next()
			if seen[d] = true; d < want[0] || d > want[1] {
				t.Fatalf("jitter %v: delay %s, want %s to %s", jitter, d, want[0], want[1])
			}
		}
		if len(seen) == 1 {
			t.Errorf("jitter %v: all delays are equal, want them to vary", jitter)
		}
	}
}

func TestBackoffWaitEndsWithContext(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if b := (Backoff{Min: time.Hour, Max: time.Hour}); b.Wait(ctx) {
		t.Error("Wait = true after cancellation, want false")
	}
}
