// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package lease

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
)

func TestLeaseHasTheFirstPurposeThatApplies(t *testing.T) {
	now := time.Date(2027, 1, 1, 12, 0, 0, 0, time.UTC)
	const earlier, later = "2027-01-01T11:00:00Z", "2027-01-01T13:00:00Z"
	for name, c := range map[string]struct {
		held, claimed      bool
		released, answered string
		want               Purpose
	}{
		"a pod's":                         {held: true, want: Held},
		"a pod's, with a claim":           {held: true, claimed: true, want: Held},
		"requested despite another host":  {held: true, answered: later, want: Held},
		"a reservation":                   {released: earlier, want: Reserved},
		"another host's":                  {answered: later, want: Foreign},
		"another host's, with a claim":    {claimed: true, answered: later, want: Foreign},
		"an idle claim's":                 {claimed: true, want: Claimed},
		"a claim's, formerly a host's":    {claimed: true, answered: earlier, want: Claimed},
		"formerly a host's":               {answered: earlier, want: Unused},
		"with a time that cannot be read": {released: "yesterday", want: Unused},
	} {
		l := Object("", "ns/net", onlyAddr)
		l.Annotations = map[string]string{releasedAt: c.released, foreignUntil: c.answered}
		if c.held {
			l.Spec.Holders = []Holder{{Node: "a"}}
		}
		if c.claimed {
			l.Spec.Claim = &Reference{Name: "kept"}
		}

		assert.Equal(t, c.want, PurposeOf(l, now), name)
	}
}
