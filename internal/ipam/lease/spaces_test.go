// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package lease

import (
	"net/netip"
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/weftnet/weft/internal/ipam"
)

func TestSpaceThatANodesFileChangesStillProtectsRunningPods(t *testing.T) {
	sc := newScene(t)
	before := onNetwork(lowest(sparse), "data", "red")
	sc.add(sc.a, sc.barePod(), before)
	sc.add(sc.b, sc.barePod(), before)

	after := sc.add(sc.a, sc.barePod(), onNetwork(lowest(sparse), "data", "blue"))

	sc.wantAddress("10.1.0.3", after)
}

func TestAddressOfANetworkInAnotherSpaceIsSkippedOnlyOnItsSegment(t *testing.T) {
	for name, tt := range map[string]struct {
		ownSegment, otherSegment string
		leftALease               bool // in the space that both had
		requested                netip.Addr
		want                     string
	}{
		"one segment":                           {ownSegment: "br1", otherSegment: "br1", want: "10.0.0.2"},
		"unknown segments":                      {want: "10.0.0.1"},
		"own segment unknown":                   {otherSegment: "br1", want: "10.0.0.1"},
		"two segments":                          {ownSegment: "br1", otherSegment: "br2", leftALease: true, want: "10.0.0.1"},
		"unknown segments, former space in use": {leftALease: true, want: "10.0.0.2"},
		"the same, but requested":               {leftALease: true, requested: onlyAddr, want: "10.0.0.1"},
	} {
		t.Run(name, func(t *testing.T) {
			sc := newScene(t)
			own := Network{Name: "ns/own", Type: ipam.Type, Space: "red", Segment: tt.ownSegment, Ranges: pair.Ranges}
			other := Network{Name: "ns/other", Type: ipam.Type, Space: "red", Segment: tt.otherSegment, Ranges: pair.Ranges}
			sc.a.agent.SetNetwork(own)
			sc.a.agent.SetNetwork(other)
			sc.mem.put(Object("red", other.Name, onlyAddr, Holder{Node: "other"}), true)
			if tt.leftALease {
				sc.add(sc.b, sc.barePod(), onNetwork(sparse, "own", "red"))
			}

			own.Space = "blue"
			sc.a.agent.SetNetwork(own)
			sc.settle()
			s := sc.add(sc.a, sc.barePod(), asking(onNetwork(lowest(pair), "own", "blue"), tt.requested))

			sc.wantAddress(tt.want, s)
			assert.Zero(t, sc.count("delete"), "leases that were taken back")
		})
	}
}
