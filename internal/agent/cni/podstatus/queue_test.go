// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package podstatus

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestQueue(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q := newQueue()
		defer q.close()
		start := time.Now()
		next := func(want string, after time.Duration) {
			t.Helper()
			if uid, ok := q.next(); !ok || uid != want || time.Since(start) != after {
				t.Errorf("next is %q, %v after %v, want %q after %v", uid, ok, time.Since(start), want, after)
			}
		}
		lag := func(want int, age time.Duration) {
			t.Helper()
			if n, oldest := q.lag(); n != want || oldest != age {
				t.Errorf("lag is %d pods and %v, want %d and %v", n, oldest, want, age)
			}
		}
		q.add("a", false)
		q.add("b", false)
		q.add("a", false)
		q.add("c", true)
		q.add("b", true) // becomes urgent while queued
		next("b", 0)
		next("c", 0)
		q.done("b", requeue{})
		next("a", 0)
		q.done("a", requeue{})
		lag(1, 0)

		// A pod added during its reconcile is reconciled once more.
		q.add("c", false)
		q.add("c", false)
		q.add("d", false)
		q.done("c", requeue{})
		next("d", 0)
		next("c", 0)
		q.done("c", requeue{recheck: time.Second})
		q.done("d", requeue{failed: true, after: 3 * time.Second})
		lag(1, 0) // a scheduled recheck is not lag
		q.add("d", false)
		next("c", time.Second)
		q.done("c", requeue{})
		next("d", 3*time.Second)
		lag(1, 3*time.Second)

		// An urgent pod skips the backoff, even if it became urgent during its reconcile.
		q.add("d", true)
		q.done("d", requeue{failed: true})
		next("d", 3*time.Second)
		q.add("d", false)
		q.done("d", requeue{failed: true, after: time.Hour})
		q.add("d", true)
		next("d", 3*time.Second)
		q.done("d", requeue{failed: true, after: time.Hour})
		next("d", 3*time.Second+maxBackoff)
		q.done("d", requeue{})
		lag(0, 0)
		if len(q.items)+q.work.Len() != 0 {
			t.Errorf("left %v, %d queued", q.items, q.work.Len())
		}
	})
}

func TestBackoff(t *testing.T) {
	for tries, want := range map[int]time.Duration{1: minBackoff, 2: 2 * minBackoff, 5: 16 * minBackoff, 9: maxBackoff, 1000: maxBackoff} {
		for range 100 {
			if d := backoff(tries); d < want/2 || d > want {
				t.Errorf("after %d failures %v", tries, d)
			}
		}
	}
}
