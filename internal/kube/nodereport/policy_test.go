// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package nodereport

import (
	"fmt"
	"testing"
)

func TestCutFilterIsKnownAmongManyReasons(t *testing.T) {
	var all UnenforcedPods
	for i := range 2 * maxReasons {
		all = all.With(fmt.Sprint("x/pod", i), Unenforced{Why: fmt.Sprint("reason ", i)})
	}

	all = all.With("x/cut", Unenforced{Why: "no room", Cut: true})

	if got := all.Of("x/cut"); len(got) != 1 || !got[0].Cut || len(got[0].Pods) != 1 {
		t.Errorf("got %+v, want a group of its own that is marked as cut", got)
	}
}

func TestManyReasonsLoseNoPod(t *testing.T) {
	var all UnenforcedPods
	for i := range 250 {
		all = all.With(fmt.Sprint("x/pod", i), Unenforced{Network: "x/lan", Why: fmt.Sprint("reason ", i)})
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
