// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package nodereport

import (
	"fmt"
	"testing"
)

func TestManyReasonsLoseNoPod(t *testing.T) {
	var all UnenforcedPods
	for i := range 250 {
		all = all.With(fmt.Sprint("x/pod", i), "x/lan", fmt.Sprint("reason ", i))
	}
	if len(all) > maxReasons+1 {
		t.Errorf("got %d groups, want at most %d", len(all), maxReasons+1)
	}
	for i := range 250 {
		if got := all.Of(fmt.Sprint("x/pod", i)); len(got) != 1 {
			t.Errorf("pod%d is in the groups %v, want one", i, got)
		}
	}
}
