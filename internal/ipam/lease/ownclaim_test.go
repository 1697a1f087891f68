// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package lease

import (
	"slices"
	"testing"
	"time"

	"github.com/weftnet/weft/internal/ipam"
)

// workloads start the next pod of a StatefulSet or a VM.
var workloads = map[string]func(scene, ipam.Request) (Reference, ipam.Request){
	"StatefulSet": func(w scene, r ipam.Request) (Reference, ipam.Request) { return w.replica("web-0"), r },
	"VM":          func(w scene, r ipam.Request) (Reference, ipam.Request) { return w.vmPod("vm/" + w.id()), guest(r, lan) },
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
				w := newScene(t)
				pod, r := start(w, sticky(asking(one, onlyAddr)))
				w.stop(w.add(w.a, pod, r))
				clear(w.delivered)
				w.addWants(ErrFull, w.b, w.replica("web-1"), one)
				pod, r = start(w, next)
				if got := w.add(w.b, pod, r).addrs; !slices.Contains(got, onlyAddr) || len(w.replaced) > 0 || len(w.mem.claims) != 1 {
					t.Errorf("got %s, the events %q and %d claims; want %s, none and one", got, w.replaced, len(w.mem.claims), onlyAddr)
				}
				if l := w.lease(onlyAddr); l.NetworkOf(l.Spec.Holders[0]) != r.Network {
					t.Errorf("the lease is %+v, want a holder on %s", l.Spec, r.Network)
				}
			})
		}
	}
}

// Under 0.4.0, the blocked pod has created an empty claim for the new name.
func TestRenamedNetworkPrefersTheClaimWithAnAddress(t *testing.T) {
	w := newScene(t)
	w.stop(w.add(w.a, w.replica("web-0"), sticky(one)))
	name := "web-0.net1." + digest("ns/new/new")
	w.newClaim(name)
	empty := w.mem.claims["ns/"+name]
	empty.Spec = ClaimSpec{Network: "new", Interface: "net1"}
	w.mem.claims["ns/"+name] = empty
	w.gets("10.0.0.1", w.b, w.replica("web-0"), sticky(onNetwork(one, "new", "")))
}

func TestReferencedClaimFollowsARenamedNetwork(t *testing.T) {
	w := newScene(t)
	w.newClaim("fixed")
	first := w.add(w.a, w.barePod(), withClaim(sparse, "fixed"))
	w.stop(first)
	w.addWants(ErrClaim, w.b, w.barePod(), withClaim(onNetwork(sparse, "other", "red"), "fixed"))
	w.same(first, w.add(w.b, w.barePod(), withClaim(onNetwork(sparse, "new", ""), "fixed")))
}

func TestNetworkInAnotherSpaceGetsItsOwnClaim(t *testing.T) {
	w := newScene(t)
	w.stop(w.add(w.a, w.replica("web-0"), sticky(one)))
	w.add(w.a, w.replica("web-0"), sticky(onNetwork(one, "other", "red")))
	if len(w.mem.claims) != 2 {
		t.Errorf("got the claims %v, want two", w.mem.claims)
	}
}

func TestLostLeaseOnRenamedNetworkIsRecreatedWithItsClaim(t *testing.T) {
	w := newScene(t)
	w.stop(w.add(w.a, w.replica("web-0"), sticky(one)))
	w.add(w.a, w.replica("web-0"), sticky(onNetwork(one, "new", "")))
	w.deleteLeases()
	w.leasesAfter(time.Second, 1)
	if w.lease(onlyAddr).Spec.Claim == nil {
		t.Error("the lease has no claim, want web-0.net1")
	}
}
