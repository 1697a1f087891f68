// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package lease

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/weftnet/weft/internal/ipam"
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
		"excluded by one":   {[]Network{{Name: "a/net", Ranges: request("10.0.0.2-10.0.0.9/24").Ranges}, network("b/net", "red")}, "", "b/net"},
		"another range":     {[]Network{{Name: "ns/net", Ranges: sparse.Ranges}}, "", ""},
	} {
		if got, ok := networkOf(tt.networks, "ns", onlyAddr, tt.known); got.Name != tt.want || ok != (tt.want != "") {
			t.Errorf("%s: got %q, %t; want %q", name, got.Name, ok, tt.want)
		}
	}
}

func stickyNAD(name, cniName, space string) Network {
	return Network{Name: name, CNIName: cniName, Type: ipam.Type, Space: space, Ranges: pair.Ranges, Keeps: true}
}

func TestAddressOfAClaimIsReservedInTheSpaceOfItsNetwork(t *testing.T) {
	for name, tt := range map[string]struct {
		networks []Network
		leases   []*Lease
		spaces   []string
	}{
		"another plugin's claim":   {},
		"the CNI name comes first": {[]Network{stickyNAD("ns/net", "other", "red"), stickyNAD("ns/copy", "net", "blue")}, nil, []string{"blue"}},
		"an old lease decides":     {[]Network{stickyNAD("ns/net", "net", "red"), stickyNAD("ns/copy", "net", "blue")}, []*Lease{keptBy("fixed")}, []string{"red"}},
	} {
		t.Run(name, func(t *testing.T) {
			claims := []Claim{listing("fixed", "net", "10.0.0.1/24")}

			created, err := NewCollector(NewMemory(), nodeGrace, nil).Reserve(t.Context(), tt.leases, claims, tt.networks)

			require.NoError(t, err)
			var got []string
			for _, l := range created {
				got = append(got, l.Spec.Space)
			}
			assert.Equal(t, tt.spaces, got)
		})
	}
}

func TestReserveReportsItsFirstFailureButNoExistingLease(t *testing.T) {
	reserve := func(answer error) error {
		co := NewCollector(failing(NewMemory(), "create", answer), nodeGrace, nil)
		claims := []Claim{listing("fixed", "net", "10.0.0.1/24", "10.0.0.2/24")}
		_, err := co.Reserve(t.Context(), nil, claims, []Network{stickyNAD("ns/net", "net", "")})
		return err
	}

	assert.NoError(t, reserve(ErrExists))
	assert.ErrorContains(t, reserve(errNoAnswer), "10.0.0.1")
}

func TestCopyOfAClaimIsUnusableButNotItsOriginal(t *testing.T) {
	for name, unneeded := range map[string]bool{"needed": false, "unneeded": true} {
		index := NewClaimIndex([]*Lease{WithUnneeded(keptBy("original"), unneeded)}, []Network{stickyNAD("ns/net", "net", "")})

		assert.NoError(t, index.Check(listing("original", "net", "10.0.0.1/24")), name)
		assert.ErrorContains(t, index.Check(listing("copy", "net", "10.0.0.1/24")), "leased to IPAMClaim ns/original", name)
	}
}

func TestClaimAwaitsOnlyTheAddressesThatItMayHave(t *testing.T) {
	index := NewClaimIndex(nil, []Network{stickyNAD("ns/net", "net", "red")})

	got := index.Awaited(choosing("net", "10.0.0.1,10.0.0.3"))

	assert.Equal(t, []string{Name("red", onlyAddr)}, got)
}
