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
			sc := newScene(t)
			sc.ranges = one
			sc.startOperator()
			sc.del(sc.add(sc.a, sc.replica("web-0"), sticky(one)))
			sc.run(time.Minute)
			sc.restoreClaims(withLeases)
			sc.wantLeasesAfter(time.Minute, 1)
			sc.wantAddError(ErrFull, sc.b, sc.barePod(), one)
			sc.add(sc.b, sc.replica("web-0"), sticky(one))
		})
	}
}

func TestIdleClaimFollowsNetworkName(t *testing.T) {
	sc := newScene(t)
	sc.ranges = one
	sc.newClaim("vm")
	sc.del(sc.add(sc.a, sc.launcher("first"), withClaim(one, "vm")))
	sc.rename("red")
	sc.settle()
	sc.wantAddError(ErrFull, sc.b, sc.barePod(), one)
	sc.startOperator()
	sc.wantLeasesAfter(time.Minute, 2)
	sc.add(sc.b, sc.launcher("second"), withClaim(one, "vm"))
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
