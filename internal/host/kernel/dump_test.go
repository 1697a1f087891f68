// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package kernel

import (
	"errors"
	"slices"
	"testing"

	"github.com/vishvananda/netlink"
)

// Only interrupted dumps are retried, a limited number of times. A real kernel cannot be interrupted
// on demand.
func TestDump(t *testing.T) {
	other := errors.New("other")
	tests := []struct {
		name         string
		interruption int // answers that are interrupted, before the last one
		last         error
		want         error
		asked        int
	}{
		{name: "at once", interruption: 0, asked: 1},
		{name: "the third time", interruption: 2, asked: 3},
		{name: "the last time", interruption: maxDumps - 1, asked: maxDumps},
		{name: "never", interruption: maxDumps, want: netlink.ErrDumpInterrupted, asked: maxDumps},
		{name: "another error", interruption: 0, last: other, want: other, asked: 1},
		{name: "another error after an interruption", interruption: 1, last: other, want: other, asked: 2},
	}

	for _, test := range tests {
		t.Run(test.name, func(t *testing.T) {
			asked := 0
			got, err := dump(func() ([]int, error) {
				if asked++; asked <= test.interruption {
					return []int{-asked}, netlink.ErrDumpInterrupted
				}
				return []int{7}, test.last
			})
			if !errors.Is(err, test.want) || asked != test.asked {
				t.Errorf("error %v after %d requests, want %v after %d", err, asked, test.want, test.asked)
			}
			if err == nil && !slices.Equal(got, []int{7}) {
				t.Errorf("got %v from an interrupted dump", got)
			}
		})
	}
}
