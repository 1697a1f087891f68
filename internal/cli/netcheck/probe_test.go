// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package netcheck

import (
	"testing"
)

func TestLargest(t *testing.T) {
	for limit, want := range map[int]int{0: 0, minPacket: minPacket, 1400: 1400, 1499: 1499, 1500: 1500, 9000: 1500} {
		if got := largest(1500, func(size, _ int) bool { return size <= limit }); got != want {
			t.Errorf("largest with path MTU %d = %d, want %d", limit, got, want)
		}
	}
}
