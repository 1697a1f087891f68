// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package output

import (
	"testing"
	"time"
)

var at = time.Date(2026, 5, 4, 3, 2, 1, 0, time.UTC)

func TestAge(t *testing.T) {
	for ago, want := range map[time.Duration]string{
		-time.Minute: "0s", 59 * time.Second: "59s", time.Minute: "1m", 119 * time.Minute: "1h", 47 * time.Hour: "47h", 49 * time.Hour: "2d",
	} {
		if got := Age(at, at.Add(-ago)); got != want {
			t.Errorf("age of %s: %q, want %q", ago, got, want)
		}
	}
	if got := Age(at, time.Time{}); got != "-" {
		t.Errorf("age of nothing: %q", got)
	}
}
