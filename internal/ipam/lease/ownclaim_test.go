// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package lease

import (
	"net/http"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/weftnet/weft/internal/ipam"
)

// workloads start the next pod of a StatefulSet or a VM.
var workloads = map[string]func(scene, ipam.Request) (Reference, ipam.Request){
	"StatefulSet": func(sc scene, r ipam.Request) (Reference, ipam.Request) { return sc.replica("web-0"), r },
	"VM": func(sc scene, r ipam.Request) (Reference, ipam.Request) {
		return sc.vmPod("vm/" + sc.id()), guest(r, lan)
	},
}

func TestOwnClaimDoesNotBlockItsWorkload(t *testing.T) {
	roomy := request("10.0.0.1-10.0.0.200/24")
	named := sticky(one)
	named.CNIName = "named"
	for name, next := range map[string]ipam.Request{
		"no longer sticky":                one,
		"no longer sticky, and requested": asking(roomy, onlyAddr),
		"requested address excluded":      sticky(outside(request("10.0.0.2-10.0.0.9/24"), onlyAddr)),
		"given a CNI name":                named,
		"renamed, and full":               sticky(onNetwork(one, "new", "")),
		"renamed, with room":              sticky(onNetwork(roomy, "new", "")),
		"renamed, and requested":          sticky(onNetwork(asking(roomy, onlyAddr), "new", "")),
		"renamed, and no longer sticky":   onNetwork(one, "new", ""),
	} {
		for kind, start := range workloads {
			t.Run(name+"/"+kind, func(t *testing.T) {
				sc := newScene(t)
				pod, r := start(sc, sticky(asking(one, onlyAddr)))
				sc.stop(sc.add(sc.a, pod, r))
				clear(sc.delivered)
				sc.wantAddError(ErrFull, sc.b, sc.replica("web-1"), one)

				pod, r = start(sc, next)
				s := sc.add(sc.b, pod, r)

				assert.Contains(t, s.addrs, onlyAddr)
				assert.Empty(t, sc.replaced)
				assert.Len(t, sc.mem.claims, 1)
				l := sc.lease(onlyAddr)
				assert.Equal(t, r.Network, l.NetworkOf(l.Spec.Holders[0]))
			})
		}
	}
}

// Under 0.4.0, the blocked pod has created an empty claim for the new name.
func TestRenamedNetworkPrefersTheClaimWithAnAddress(t *testing.T) {
	sc := newScene(t)
	sc.stop(sc.add(sc.a, sc.replica("web-0"), sticky(one)))
	name := "web-0.net1." + digest("ns/new/new")
	sc.newClaim(name)
	empty := sc.mem.claims["ns/"+name]
	empty.Spec = ClaimSpec{Network: "new", Interface: "net1"}
	sc.mem.claims["ns/"+name] = empty
	sc.wantAddress("10.0.0.1", sc.add(sc.b, sc.replica("web-0"), sticky(onNetwork(one, "new", ""))))
}

func TestReferencedClaimFollowsARenamedNetwork(t *testing.T) {
	sc := newScene(t)
	sc.newClaim("fixed")
	first := sc.add(sc.a, sc.barePod(), withClaim(sparse, "fixed"))
	sc.stop(first)
	sc.wantAddError(ErrClaim, sc.b, sc.barePod(), withClaim(onNetwork(sparse, "other", "red"), "fixed"))
	sc.wantSameAddresses(first, sc.add(sc.b, sc.barePod(), withClaim(onNetwork(sparse, "new", ""), "fixed")))
}

func TestNetworkInAnotherSpaceGetsItsOwnClaim(t *testing.T) {
	sc := newScene(t)
	sc.stop(sc.add(sc.a, sc.replica("web-0"), sticky(one)))
	sc.add(sc.a, sc.replica("web-0"), sticky(onNetwork(one, "other", "red")))
	if len(sc.mem.claims) != 2 {
		t.Errorf("got the claims %v, want two", sc.mem.claims)
	}
}

func TestLostLeaseOnRenamedNetworkIsRecreatedWithItsClaim(t *testing.T) {
	sc := newScene(t)
	sc.stop(sc.add(sc.a, sc.replica("web-0"), sticky(one)))
	sc.add(sc.a, sc.replica("web-0"), sticky(onNetwork(one, "new", "")))
	sc.deleteLeases()
	sc.wantLeasesAfter(time.Second, 1)
	if sc.lease(onlyAddr).Spec.Claim == nil {
		t.Error("the lease has no claim, want web-0.net1")
	}
}

func TestClaimOfAnotherNetworkIsRefusedWithoutALeaseInTheRanges(t *testing.T) {
	inUse := listing("web-0.net1", "net", "10.0.0.1/24")
	chosen := choosing("net", "10.0.0.1")
	chosen.Status = inUse.Status

	for name, tt := range map[string]struct {
		claim   Claim
		request ipam.Request
	}{
		"another subnet":               {inUse, onNetwork(sparse, "other", "")},
		"requested outside the ranges": {inUse, onNetwork(outside(sparse, onlyAddr), "other", "")},
		"chosen in another space":      {chosen, onNetwork(one, "other", "red")},
		"restored in another space":    {restored("net", "10.0.0.1/24"), onNetwork(one, "other", "red")},
	} {
		t.Run(name, func(t *testing.T) {
			sc := newScene(t)
			sc.applyClaim(tt.claim)
			sc.mem.put(keptBy(tt.claim.Name), true)

			sc.wantAddError(ErrClaim, sc.a, sc.barePod(), withClaim(tt.request, tt.claim.Name))
		})
	}
}

func TestPodOnARenamedNetworkWaitsForThePreviousPod(t *testing.T) {
	sc := newScene(t)
	sc.add(sc.a, sc.replica("web-0"), sticky(sparse))

	sc.wantAddError(ErrInUse, sc.b, sc.replica("web-0"), sticky(onNetwork(sparse, "new", "")))
}

func TestClaimFromExtensionsDoesNotBlockAVMThatNoLongerNamesIt(t *testing.T) {
	sc := newScene(t)
	sc.extensionsClaim("vm.lan")
	sc.stop(sc.add(sc.a, sc.vmPod("vm/1"), guest(withClaim(one, "vm.lan"), lan)))
	clear(sc.delivered)

	restarted := sc.add(sc.a, sc.vmPod("vm/2"), guest(one, lan))

	sc.wantAddress("10.0.0.1", restarted)
}

func TestFullRangeIsReportedInAClusterWithoutClaims(t *testing.T) {
	a := New(configOf(failing(NewMemory(), "list claims", refusal(http.StatusNotFound))))
	_, err := allocate(t.Context(), a, "web-0", one)
	require.NoError(t, err)

	_, err = allocate(t.Context(), a, "web-1", one)

	assert.ErrorIs(t, err, ErrFull)
}
