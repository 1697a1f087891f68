// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package ipam

import (
	"net/netip"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
)

func TestRepicksGoOnWhileTheyMeetNewAddressesInTime(t *testing.T) {
	conflict := func(addr string) []Conflict { return []Conflict{{Address: netip.MustParseAddr(addr)}} }
	start := time.Unix(1, 0)
	var r Repicks

	assert.False(t, r.Again(start, nil), "another failure")
	assert.True(t, r.Again(start, conflict("10.0.0.1")))
	assert.False(t, r.Again(start, conflict("10.0.0.1")), "the same address again")
	assert.True(t, r.Again(start.Add(pickAgainTime-time.Second), conflict("10.0.0.2")))
	assert.False(t, r.Again(start.Add(pickAgainTime), conflict("10.0.0.3")), "too late")
	assert.Equal(t, "10.0.0.1-10.0.0.3", r.Taken().String())
}
