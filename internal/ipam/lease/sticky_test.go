// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package lease

import (
	"maps"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/weftnet/weft/internal/ipam"
)

func stickyNetworks(list string) (requests []ipam.Request) {
	for name := range strings.SplitSeq(list, ",") {
		r := sticky(request(map[string]string{
			"data": "10.1.0.1-10.1.255.254/16", "backup": "10.2.0.1-10.2.255.254/16", "copy": "10.3.0.1-10.3.255.254/16", "plain": "10.4.0.1-10.4.255.254/16",
		}[name]))
		r.Network = "ns/" + name
		r.CNIName = name
		r.Sticky = name != "plain"
		if name == "copy" { // a copied NAD that has kept the CNI name
			r.CNIName = "data"
		}
		requests = append(requests, r)
	}
	return requests
}

func TestStickyAddressesFollowTheirNetworks(t *testing.T) {
	sc := newScene(t)
	first := map[string]netip.Addr{}
	sc.startOperator()
	for i, list := range []string{"data", "plain,data", "backup,data", "data,backup", "copy,backup,data", "backup", "data,copy", "copy,data,backup"} {
		s := sc.add(sc.nodes[i%2], sc.replica("web-0"), stickyNetworks(list)...)
		for j, name := range strings.Split(list, ",") {
			if want, seen := first[name]; seen && s.addrs[j] != want {
				t.Errorf("with networks %s, %s has %s; want %s", list, name, s.addrs[j], want)
			}
			first[name] = s.addrs[j]
		}
		sc.del(s)
		sc.run(time.Minute)
	}
	sc.wantLeasesAfter(0, 3)
	if c := sc.mem.claims["ns/web-0.net1"]; len(sc.mem.claims) != 3 || c.Addresses()[0] != first["data"] {
		t.Errorf("claims %s; want three, and web-0.net1 with %s", slices.Sorted(maps.Keys(sc.mem.claims)), first["data"])
	}
}

// plug adds an interface to a running sandbox, as hot-plug does. The simulation keeps it in a record of its own.
func (sc scene) plug(running *sandbox, r ipam.Request) *sandbox {
	sc.t.Helper()
	s := sc.startAdd(running.node, running.Pod, r)
	s.Container = running.Container
	require.NoError(sc.t, sc.wait(s).err)
	return s
}

// After hot-plug, a pod's next sandbox can have a network under another interface name than the lost one.
func TestNewSandboxWaitsForItsAddressUnderAnotherInterfaceName(t *testing.T) {
	sc := newScene(t)
	pod := sc.replica("web-0")
	lost := sc.add(sc.a, pod, stickyNetworks("backup,data")...)

	refused := sc.wantAddError(ErrInUse, sc.a, pod, stickyNetworks("data")...)

	blockers := ipam.BlockersOf(refused.err)
	require.Len(t, blockers, 1)
	assert.Equal(t, lost.Container, blockers[0].Container)
	assert.Equal(t, lost.addrs[1], blockers[0].Address)

	sc.del(lost)
	next := sc.add(sc.a, pod, stickyNetworks("data")...)

	assert.Equal(t, lost.addrs[1:], next.addrs)
	assert.Len(t, sc.mem.claims, 2)
}

func TestNetworkAttachedTwiceHasTwoClaims(t *testing.T) {
	sc := newScene(t)
	first := sc.add(sc.a, sc.replica("web-0"), stickyNetworks("data")...)
	plugged := stickyNetworks("data")[0]
	plugged.Interface = "net2"
	second := sc.plug(first, plugged)
	sc.del(first)
	sc.del(second)
	sc.run(time.Second)
	if got, want := sc.add(sc.b, sc.replica("web-0"), stickyNetworks("data,data")...).addrs, slices.Concat(first.addrs, second.addrs); !slices.Equal(got, want) {
		t.Errorf("got %s, want %s", got, want)
	}
}

// A ResourceClaim's interface is prepared before the sandbox exists, so its holder names no sandbox.
func TestInterfaceOfAResourceClaimOccupiesItsClaim(t *testing.T) {
	sc := newScene(t)
	requests := stickyNetworks("data,data")
	requests[1].Interface = "net2"
	prepared := sc.startAdd(sc.a, sc.replica("web-0"), requests[0])
	prepared.Container = ""
	require.NoError(t, sc.wait(prepared).err)

	attached := sc.add(sc.a, prepared.Pod, requests[1])

	assert.NotEqual(t, prepared.addrs, attached.addrs)
	assert.Len(t, sc.mem.claims, 2)
}

func TestStickyPodIgnoresClaimsOfOtherPods(t *testing.T) {
	sc := newScene(t)
	other := sc.add(sc.a, sc.replica("web-0.x-1"), sticky(sparse))
	sc.del(other)
	sc.run(time.Second)
	if got := sc.add(sc.a, sc.replica("web-0"), sticky(sparse)).addrs; slices.Equal(got, other.addrs) {
		t.Errorf("web-0 has %s of pod web-0.x-1", got)
	}
}

func TestLostLeaseOfMovedClaimIsRecreatedWithIt(t *testing.T) {
	sc := newScene(t)
	sc.del(sc.add(sc.a, sc.replica("web-0"), stickyNetworks("data")...))
	s := sc.add(sc.a, sc.replica("web-0"), stickyNetworks("plain,data")...)
	sc.deleteLeases()
	sc.wantLeasesAfter(time.Second, 2)
	if claim := sc.lease(s.addrs[1]).Spec.Claim; claim == nil || claim.Name != "web-0.net1" {
		t.Errorf("the lease has the claim %v, want web-0.net1", claim)
	}
}

func TestOrphanedClaimGetsNewOwner(t *testing.T) {
	sc := newScene(t)
	first := sc.add(sc.a, sc.replica("web-0"), stickyNetworks("data")...)
	c := sc.mem.claims["ns/web-0.net1"]
	c.OwnerReferences = nil
	sc.mem.claims["ns/web-0.net1"] = c
	for _, owner := range []metav1.OwnerReference{{}, {Kind: "StatefulSet", Name: "web", UID: "recreated"}} {
		sc.del(sc.sandboxes[0])
		sc.run(time.Second)
		if got := sc.add(sc.b, sc.newPod("web-0", owner), stickyNetworks("plain,data")...).addrs[1]; got != first.addrs[0] {
			t.Errorf("the pod of %q has %s, want %s", owner.UID, got, first.addrs[0])
		}
	}
	if owners := sc.mem.claims["ns/web-0.net1"].OwnerReferences; len(owners) != 1 || owners[0].UID != "recreated" {
		t.Errorf("owners %v, want the recreated StatefulSet", owners)
	}
}

func TestStickyAddressFollowsTheConfiguration(t *testing.T) {
	for kind, start := range workloads {
		sc := newScene(t)
		for _, step := range []struct {
			usable, want string
			events       int
		}{
			{"10.1.0.1-10.1.0.9/24", "10.1.0.1", 0},
			{"10.1.0.1-10.1.0.5/24", "10.1.0.1", 0},
			{"10.1.0.2-10.1.0.9/24", "10.1.0.2", 1},
			{"10.1.0.1-10.1.0.9/24", "10.1.0.1", 2},
			{"10.1.0.1-10.1.0.9/24", "10.1.0.1", 2},
			{"10.9.0.1-10.9.0.9/24", "10.9.0.1", 3},
			{"10.1.0.1-10.1.0.9/24", "10.1.0.1", 4},
			{"10.0.0.1-10.9.0.9/8", "10.1.0.1", 4}, // allows all three
			{"10.1.0.2-10.1.0.9/24", "10.1.0.2", 5},
			{"10.1.0.3-10.1.0.9/24", "10.1.0.3", 6},
			{"10.1.0.1-10.1.0.9/24", "10.1.0.1", 7}, // two edits are reverted at once
		} {
			pod, r := start(sc, sticky(lowest(request(step.usable))))

			s := sc.add(sc.a, pod, r)
			sc.wantAddress(step.want, s)
			sc.stop(s)

			if len(sc.replaced) != step.events || len(sc.mem.claims) != 1 {
				t.Errorf("%s in %s: %d claims and the events %q, want 1 and %d", kind, step.usable, len(sc.mem.claims), sc.replaced, step.events)
			}
		}
	}
}

func TestPodOfAnyControllerUsesTheClaimWithItsName(t *testing.T) {
	sc := newScene(t)
	sc.newClaim("job-0.net1")
	s := sc.add(sc.a, sc.newPod("job-0", metav1.OwnerReference{Kind: "Job"}), sticky(sparse))
	if got := sc.mem.claims["ns/job-0.net1"].Addresses(); !slices.Equal(got, s.addrs) {
		t.Errorf("the claim has %s, want %s", got, s.addrs)
	}
}

func TestRestartedPodGetsTheAddressThatBelongsToEachInterface(t *testing.T) {
	data := sticky(lowest(sparse))
	other := onNetwork(data, "other", "") // with the same range
	named := data
	named.CNIName = "named"
	copied := other
	copied.CNIName = data.CNIName
	first := netip.MustParseAddr("10.1.0.1")

	for name, tt := range map[string]struct {
		before, after interfaces
		kept          []int
	}{
		"overlapping ranges":             {interfaces{sticky(overlapping)}, interfaces{sticky(overlapping)}, []int{0, 1}},
		"one is now outside the ranges":  {interfaces{sticky(one), data}, interfaces{outside(data, onlyAddr)}, []int{1, 0}},
		"renamed and moved":              {interfaces{data}, interfaces{onInterface(other, "net2")}, []int{0}},
		"renamed, first one kept":        {interfaces{data, data}, interfaces{other}, []int{0}},
		"renamed, second one kept":       {interfaces{data, data}, interfaces{onInterface(other, "net2")}, []int{1}},
		"renamed and attached twice":     {interfaces{data}, interfaces{other, other}, []int{0, fresh}},
		"old network is still there":     {interfaces{data}, interfaces{other, sparse}, []int{fresh, fresh}},
		"requested on the new network":   {interfaces{data}, interfaces{asking(other, first), sparse}, []int{0, fresh}},
		"CNI name is another NAD's name": {interfaces{copied}, interfaces{named, copied}, []int{fresh, 0}},
	} {
		t.Run(name, func(t *testing.T) {
			sc := newScene(t)
			before := sc.add(sc.a, sc.replica("web-0"), tt.before...)
			sc.stop(before)

			after := sc.add(sc.b, sc.replica("web-0"), tt.after...)

			sc.wantKept(tt.kept, before, after)
		})
	}
}

func TestClaimWithADigestInItsNameStaysWithItsInterface(t *testing.T) {
	sc := newScene(t)
	sc.stop(sc.add(sc.a, sc.replica("web-0"), stickyNetworks("backup,backup")...)) // takes the plain names
	data := stickyNetworks("data")[0]
	both := sc.add(sc.a, sc.replica("web-0"), data, data)
	sc.stop(both)

	second := sc.add(sc.a, sc.replica("web-0"), onInterface(data, "net2"))

	sc.wantKept([]int{1}, both, second)
}

func TestPodOnARenamedNetworkIgnoresClaimsOfOtherPods(t *testing.T) {
	sc := newScene(t)
	sc.stop(sc.add(sc.a, sc.replica("web-0.x-1"), sticky(one)))

	sc.wantAddError(ErrFull, sc.a, sc.replica("web-0"), sticky(onNetwork(one, "new", "")))
}

func TestNamesakeInAnotherNamespaceDoesNotOccupyAClaim(t *testing.T) {
	sc := newScene(t)
	first := sc.add(sc.a, sc.replica("web-0"), sticky(sparse))
	sc.stop(first)
	namesake := sc.replica("web-0")
	namesake.Namespace = "other"
	sc.add(sc.a, namesake, sticky(sparse))

	moved := sc.add(sc.a, sc.replica("web-0"), onInterface(sticky(sparse), "net2"))

	sc.wantSameAddresses(first, moved)
}

func TestOnlyTheNamesThatAnAgentGivesAreSticky(t *testing.T) {
	for name, want := range map[string]bool{
		"web-0.net1":                  true,
		"web-0.net1.0123456789abcdef": true,
		"web-0.net1-0123456789abcdef": false,
		"web-0.net1.copy":             false,
		"web-1.net1":                  false,
	} {
		c := Claim{Name: name, Spec: ClaimSpec{Interface: "net1"}}

		assert.Equal(t, want, c.Sticky("web-0"), name)
	}
}

func TestPodThatNamesAClaimGetsNoSecondOne(t *testing.T) {
	sc := newScene(t)
	sc.newClaim("fixed")

	sc.add(sc.a, sc.replica("web-0"), sticky(withClaim(sparse, "fixed")))

	assert.Len(t, sc.mem.claims, 1)
}

func TestRestoredClaimGetsItsOwnerAtTheNextStart(t *testing.T) {
	sc := newScene(t)
	sc.applyClaim(restored("net", "10.0.0.1/24"))

	sc.add(sc.a, sc.replica("web-0"), sticky(one))

	want := []metav1.OwnerReference{{Kind: statefulSet, Name: "web", UID: "set"}}
	assert.Equal(t, want, sc.mem.claims["ns/web-0.net1"].OwnerReferences)
	assert.Zero(t, sc.count("list claims"), "lists of the namespace")
}

func TestPodStartsIfItsClaimIsCreatedWithoutAnAnswer(t *testing.T) {
	sc := newScene(t)
	sc.inject("create claim", loseAnswer, 1)

	s := sc.add(sc.a, sc.replica("web-0"), sticky(one))

	assert.Equal(t, s.addrs, sc.mem.claims["ns/web-0.net1"].Addresses())
}

// A list of a namespace's claims can have thousands of entries.
func TestCommonStartsOnAStickyNetworkListNoClaims(t *testing.T) {
	sc := newScene(t)
	sc.stop(sc.add(sc.a, sc.replica("web-0"), sticky(sparse)))
	sc.requests = 0

	sc.add(sc.a, sc.replica("web-0"), sticky(sparse), sparse)
	sc.wantRequests("a restart: read the claim and its lease, and write two leases", 4, 4)

	sc.add(sc.a, sc.deployed("shop"), sticky(sparse))
	sc.wantRequests("a Deployment: read the claim and the pod, and write the lease", 3, 3)

	sc.add(sc.a, Reference{}, sticky(sparse))
	sc.wantRequests("a container without a pod: write the lease", 1, 1)
}
