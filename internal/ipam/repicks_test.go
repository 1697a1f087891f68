// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package ipam

import (
	"net/netip"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
)

func TestRepicksGoOnWhileTheyMeetNewAddressesInTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		conflict := func(addr string) []Conflict { return []Conflict{{Address: netip.MustParseAddr(addr)}} }
		var r Repicks

		assert.False(t, r.Again(nil), "another failure")
		assert.True(t, r.Again(conflict("10.0.0.1")))
		assert.False(t, r.Again(conflict("10.0.0.1")), "the same address again")
		time.Sleep(pickAgainTime - time.Second)
		assert.True(t, r.Again(conflict("10.0.0.2")))
		time.Sleep(time.Second)
		assert.False(t, r.Again(conflict("10.0.0.3")), "too late")
		assert.Equal(t, "10.0.0.1-10.0.0.3", r.Taken().String())
	})
}
