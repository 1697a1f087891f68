// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package lease

import (
	"net/netip"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/weftnet/weft/internal/ipam"
)

func TestNewAddressStandsInOnlyForOneThatAnEditHasTaken(t *testing.T) {
	const old, next = "10.0.0.1-10.0.0.1/24", "10.9.0.1-10.9.0.1/24"
	addr := netip.MustParseAddr("10.9.0.1")

	for name, tt := range map[string]struct {
		before, after ipam.Request
		want          []netip.Addr
	}{
		"renumbered":                {request(old), request(next), []netip.Addr{onlyAddr}},
		"renumbered, and requested": {request(old), asking(request(next), addr), nil},
		"another family":            {request("fd00::1-fd00::9/64"), request(next), nil},
		"a range added":             {request(old), request(old, next), nil},
	} {
		t.Run(name, func(t *testing.T) {
			sc := newScene(t)
			sc.stop(sc.add(sc.a, sc.replica("web-0"), sticky(tt.before)))

			sc.add(sc.a, sc.replica("web-0"), sticky(tt.after))

			assert.Equal(t, tt.want, Earlier(sc.lease(addr)))
		})
	}
}

func TestPodKeepsItsNewAddressIfTheEarlierOneIsGone(t *testing.T) {
	for name, lose := range map[string]func(scene, *sandbox){
		"its lease was deleted": func(sc scene, s *sandbox) {
			sc.stop(s)
			sc.deleteLeases()
		},
		"another host has it": func(sc scene, s *sandbox) {
			require.NoError(sc.t, sc.decline(s))
			sc.stop(s)
		},
	} {
		t.Run(name, func(t *testing.T) {
			sc := newScene(t)
			first := sc.add(sc.a, sc.replica("web-0"), sticky(one))
			lose(sc, first)
			sc.stop(sc.add(sc.a, sc.replica("web-0"), sticky(request("10.0.0.2-10.0.0.2/24"))))

			reverted := sc.add(sc.a, sc.replica("web-0"), sticky(pair))

			sc.wantAddress("10.0.0.2", reverted)
		})
	}
}
