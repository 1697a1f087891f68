// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package lease

import (
	"testing"
	"time"
)

func TestRestoredClaimKeepsItsAddress(t *testing.T) {
	for name, withLeases := range map[string]bool{"with leases": true, "without leases": false} {
		t.Run(name, func(t *testing.T) {
			w := newScene(t)
			w.ranges = one
			w.startOperator()
			w.del(w.add(w.a, w.replica("web-0"), sticky(one)))
			w.run(time.Minute)
			w.restoreClaims(withLeases)
			w.leasesAfter(time.Minute, 1)
			w.addWants(ErrFull, w.b, w.barePod(), one)
			w.add(w.b, w.replica("web-0"), sticky(one))
		})
	}
}

func TestIdleClaimFollowsNetworkName(t *testing.T) {
	w := newScene(t)
	w.ranges = one
	w.newClaim("vm")
	w.del(w.add(w.a, w.launcher("first"), withClaim(one, "vm")))
	w.rename("red")
	w.settle()
	w.addWants(ErrFull, w.b, w.barePod(), one)
	w.startOperator()
	w.leasesAfter(time.Minute, 2)
	w.add(w.b, w.launcher("second"), withClaim(one, "vm"))
}

func TestNetworkOfClaim(t *testing.T) {
	network := func(name, space string) Network { return Network{Name: name, Space: space, Ranges: one.Ranges} }
	for name, tt := range map[string]struct {
		networks    []Network
		known, want string
	}{
		"another namespace": {[]Network{network("a/net", "")}, "", "a/net"},
		"own namespace":     {[]Network{network("a/net", "red"), network("ns/net", "blue")}, "", "ns/net"},
		"named by a lease":  {[]Network{network("a/net", "red"), network("ns/net", "blue")}, "a/net", "a/net"},
		"copies":            {[]Network{network("a/net", "red"), network("b/net", "red")}, "", "a/net"},
		"ambiguous":         {[]Network{network("a/net", "red"), network("b/net", "blue")}, "", ""},
		"excluded":          {[]Network{{Name: "ns/net", Ranges: request("10.0.0.2-10.0.0.9/24").Ranges}}, "", "ns/net"},
		"another range":     {[]Network{{Name: "ns/net", Ranges: sparse.Ranges}}, "", ""},
	} {
		if got, ok := networkOf(tt.networks, "ns", onlyAddr, tt.known); got.Name != tt.want || ok != (tt.want != "") {
			t.Errorf("%s: got %q, %t; want %q", name, got.Name, ok, tt.want)
		}
	}
}
