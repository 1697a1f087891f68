// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package lease

import (
	"net/netip"
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/weftnet/weft/internal/ipam"
)

func TestEditOnAZonedNetworkIsNotTakenForAnotherZone(t *testing.T) {
	const first, second = "10.0.0.1-10.0.0.9/24", "10.9.0.1-10.9.0.9/24"
	here := lowest(zoned(first))
	ofPod := func(r ipam.Request) ipam.Request {
		r.VM = false
		return onInterface(r, "net1")
	}

	for name, tt := range map[string]struct{ source, target interfaces }{
		"another network":    {interfaces{here}, interfaces{onNetwork(zoned(second), "new", "")}},
		"another interface":  {interfaces{here}, interfaces{guest(zoned(second), wan)}},
		"another family":     {interfaces{here}, interfaces{zoned("fd00::1-fd00::9/64")}},
		"another request":    {interfaces{here}, interfaces{asking(here, onlyAddr.Next())}},
		"a range removed":    {interfaces{zoned(first, second)}, interfaces{here}},
		"the pod's own link": {interfaces{ofPod(here), guest(sparse, wan)}, interfaces{ofPod(zoned(second)), guest(sparse, wan)}},
		"another request outside the ranges": {
			interfaces{outside(here, netip.MustParseAddr("10.7.0.1"))},
			interfaces{outside(here, netip.MustParseAddr("10.8.0.1"))},
		},
	} {
		t.Run(name, func(t *testing.T) {
			sc := newScene(t)
			sc.add(sc.a, sc.vmPod("vm/1"), tt.source...)

			sc.wantAddError(nil, sc.b, sc.vmPod("vm/1"), tt.target...)
		})
	}
}

func TestTargetIsReportedOnlyIfItReplacesAnAddressOfTheGuest(t *testing.T) {
	for name, tt := range map[string]struct {
		source, target interfaces
		want           error
	}{
		"unchanged":                {interfaces{guest(dual, lan)}, interfaces{guest(dual, lan)}, nil},
		"an interface removed":     {interfaces{guest(sparse, lan), guest(sparse, wan)}, interfaces{guest(sparse, lan)}, nil},
		"IPv6 removed":             {interfaces{guest(dual, lan)}, interfaces{guest(single, lan)}, nil},
		"the pod's own link":       {interfaces{sparse, guest(one, lan)}, interfaces{sparse, guest(one, lan)}, nil},
		"from another cluster":     {nil, interfaces{guest(one, lan)}, ErrNotKept},
		"the same, with a request": {nil, interfaces{guest(asking(one, onlyAddr), lan)}, nil},
	} {
		t.Run(name, func(t *testing.T) {
			sc := newScene(t)
			if tt.source != nil {
				sc.add(sc.a, sc.vmPod("vm/1"), tt.source...)
			}

			target := sc.add(sc.b, sc.vmPod("vm/1"), tt.target...)

			assert.ErrorIs(t, sc.checkTarget(target), tt.want)
		})
	}
}
