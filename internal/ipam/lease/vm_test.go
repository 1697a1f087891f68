// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package lease

import (
	"errors"
	"maps"
	"net/netip"
	"slices"
	"testing"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/weftnet/weft/internal/ipam"
)

// The pod's names for the VM's interfaces lan and wan.
const lan, wan = "pod094a367b026", "pod611f9708e31"

// vmPod returns a new launcher pod of a VMI named vm.
func (w *world) vmPod(vmi string) Reference {
	return w.newPod("", metav1.OwnerReference{Kind: vmiKind, Name: "vm", UID: types.UID(vmi)})
}

func guest(r ipam.Request, ifName string) ipam.Request {
	r.VM = true
	r.Interface = ifName
	return r
}

// extensionsClaim creates a claim as ipam-extensions does.
func (w *world) extensionsClaim(name string) {
	w.newClaim(name)
	c := w.mem.claims["ns/"+name].OwnedBy(metav1.OwnerReference{Kind: vmKind, Name: "vm", UID: "vm"})
	c.Finalizers = []string{"kubevirt.io/persistent-ipam"}
	w.mem.claims["ns/"+name] = c
}

func TestLaunchersOfOneVMIShareAddressesWithoutClaim(t *testing.T) {
	sc := newScene(t)
	requests := []ipam.Request{guest(dual, lan), guest(dual, wan)}
	source := sc.add(sc.a, sc.vmPod("vm/1"), requests...)
	sc.stop(sc.wantSameAddresses(source, sc.add(sc.b, sc.vmPod("vm/1"), requests...))) // a failed migration
	target := sc.wantSameAddresses(source, sc.add(sc.b, sc.vmPod("vm/1"), requests...))
	sc.stop(source)
	sc.wantLeasesAfter(time.Hour, 4)
	sc.wantAddError(ErrInUse, sc.a, sc.vmPod("other/1"), guest(asking(single, source.addrs[0]), lan))
	sc.stop(target)
	sc.wantLeasesAfter(0, 0)
	if len(sc.mem.claims) > 0 {
		t.Errorf("got the claims %v, want none", sc.mem.claims)
	}
}

func TestMigrationToAnotherZoneIsRefused(t *testing.T) {
	zoned := func(ranges ...string) ipam.Request {
		r := guest(request(ranges...), lan)
		r.ByNode = true
		return r
	}
	for _, ifName := range []string{lan, "net1"} {
		sc := newScene(t)
		source := sc.add(sc.a, sc.vmPod("vm/1"), guest(one, ifName))
		sc.wantAddError(ErrNotKept, sc.b, sc.vmPod("vm/1"), zoned("10.9.0.1-10.9.0.9/24"))
		sc.wantLeasesAfter(0, 1)
		sc.stop(sc.wantSameAddresses(source, sc.add(sc.b, sc.vmPod("vm/1"), zoned("10.0.0.8-10.0.0.9/24")))) // another part of one subnet
		sc.stop(sc.add(sc.b, sc.vmPod("vm/1"), zoned("10.0.0.1-10.0.0.9/24", "10.9.0.1-10.9.0.9/24")))
		sc.stop(source)
		sc.add(sc.b, sc.vmPod("vm/2"), zoned("10.9.0.1-10.9.0.9/24"))
	}
}

func TestMigrationAfterRenumberingIsReported(t *testing.T) {
	sc := newScene(t)
	sc.add(sc.a, sc.vmPod("vm/1"), guest(sticky(one), lan))
	target := sc.add(sc.b, sc.vmPod("vm/1"), guest(sticky(sparse), lan))
	var err error
	sc.spawn(func() { err = sc.b.agent.CheckTarget(t.Context(), target.Pod, target.requests, target.results) })
	sc.run(time.Second)
	if !errors.Is(err, ErrNotKept) {
		t.Errorf("got %v, want %v", err, ErrNotKept)
	}
}

func TestMigrationThatChangesInterfaces(t *testing.T) {
	for name, tt := range map[string]struct {
		source, target []ipam.Request
		kept           []int // the source's index of each address of the target, or -1
	}{
		"ordinal names":  {[]ipam.Request{guest(sparse, "net1"), guest(sparse, "net2")}, []ipam.Request{guest(sparse, lan), guest(sparse, wan)}, []int{0, 1}},
		"one more":       {[]ipam.Request{guest(sparse, wan)}, []ipam.Request{guest(sparse, lan), guest(sparse, wan)}, []int{-1, 0}},
		"another subnet": {[]ipam.Request{guest(sparse, lan)}, []ipam.Request{guest(onNetwork(single, "new", ""), lan)}, []int{-1}},
		"another NAD":    {[]ipam.Request{guest(sparse, lan)}, []ipam.Request{guest(onNetwork(sparse, "new", ""), lan)}, []int{0}},
		"smaller range":  {[]ipam.Request{guest(sparse, lan)}, []ipam.Request{guest(request("10.1.0.1-10.1.0.1/16"), lan)}, []int{0}},
		"a range added":  {[]ipam.Request{guest(sticky(single), lan)}, []ipam.Request{guest(sticky(dual), lan)}, []int{0, -1}},
	} {
		t.Run(name, func(t *testing.T) {
			sc := newScene(t)
			source := sc.add(sc.a, sc.vmPod("vm/1"), tt.source...)
			var kept []int
			for _, addr := range sc.add(sc.b, sc.vmPod("vm/1"), tt.target...).addrs {
				kept = append(kept, slices.Index(source.addrs, addr))
			}
			if !slices.Equal(kept, tt.kept) {
				t.Errorf("got the source's addresses %v, want %v", kept, tt.kept)
			}
		})
	}
}

func TestStickyAddressesBelongToTheVM(t *testing.T) {
	sc := newScene(t)
	sc.startOperator()
	requests := []ipam.Request{guest(sticky(sparse), lan), guest(sticky(sparse), wan)}
	first := sc.add(sc.a, sc.vmPod("vm/1"), requests...)
	target := sc.wantSameAddresses(first, sc.add(sc.b, sc.vmPod("vm/1"), requests...))
	sc.stop(first)
	sc.stop(target)
	sc.wantLeasesAfter(time.Hour, 2)
	second := sc.wantSameAddresses(first, sc.add(sc.a, sc.vmPod("vm/2"), requests...))
	if owners := sc.mem.claims["ns/vm."+lan].OwnerReferences; len(owners) != 1 || owners[0].Kind != vmKind || owners[0].UID != "vm" {
		t.Errorf("got the owners %v, want the VM", owners)
	}
	sc.deleteLeases()
	sc.wantLeasesAfter(time.Second, 2)
	if sc.lease(first.addrs[0]).Spec.Claim == nil {
		t.Error("want the lost lease recreated with its claim")
	}
	sc.stop(second)

	sc.wantAddError(ErrClaim, sc.a, sc.vmPod("recreated/1"), requests...)
	clear(sc.mem.claims) // by the garbage collector
	sc.add(sc.a, sc.vmPod("recreated/1"), requests...)
	sc.wantLeasesAfter(2*time.Minute, 2)
}

func TestVMIWithoutVMGetsNoClaim(t *testing.T) {
	sc := newScene(t)
	sc.stop(sc.add(sc.a, sc.vmPod("alone"), guest(sticky(sparse), lan)))
	sc.wantLeasesAfter(0, 0)
}

func TestMigrationKeepsAddressOfDeletedClaim(t *testing.T) {
	sc := newScene(t)
	r := guest(sticky(sparse), lan)
	sc.startOperator()
	source := sc.add(sc.a, sc.vmPod("vm/1"), r)
	clear(sc.mem.claims)
	target := sc.wantSameAddresses(source, sc.add(sc.b, sc.vmPod("vm/1"), r))
	sc.stop(source)
	sc.stop(target)
	sc.wantLeasesAfter(2*time.Minute, 0)
}

func TestTwoInterfacesFindTheirClaimsFromExtensions(t *testing.T) {
	sc := newScene(t)
	sc.extensionsClaim("vm.lan")
	first := sc.add(sc.a, sc.vmPod("vm/1"), guest(withClaim(sparse, "vm.lan"), lan))
	sc.stop(first)
	sc.extensionsClaim("vm.wan")
	second := sc.add(sc.b, sc.vmPod("vm/2"), guest(sticky(sparse), wan), guest(sticky(sparse), lan))
	if names := slices.Sorted(maps.Keys(sc.mem.claims)); second.addrs[1] != first.addrs[0] || len(names) != 2 {
		t.Errorf("got %s and the claims %s, want %s on lan and no new claim", second.addrs, names, first.addrs)
	}
}

func TestClaimFromExtensionsFollowsItsInterface(t *testing.T) {
	for name, next := range map[string]ipam.Request{
		"another subnet":  single,
		"another network": onNetwork(single, "new", ""),
		"address in use":  onNetwork(request("10.1.0.1-10.1.0.2/16"), "new", "red"),
	} {
		t.Run(name, func(t *testing.T) {
			sc := newScene(t)
			sc.extensionsClaim("vm.lan")
			old := sc.add(sc.a, sc.vmPod("vm/1"), guest(withClaim(lowest(sparse), "vm.lan"), lan))
			sc.mem.put(Object("red", "ns/new", old.addrs[0], Holder{Node: sc.a.name + "x"}), true)
			r := guest(withClaim(next, "vm.lan"), lan)
			moved := sc.add(sc.b, sc.vmPod("vm/1"), r)
			if got := sc.mem.claims["ns/vm.lan"].Addresses(); !slices.Equal(got, []netip.Addr{moved.addrs[0], old.addrs[0]}) {
				t.Errorf("the claim has %s, want the new address and then the old", got)
			}
			sc.stop(old)
			sc.stop(moved)
			sc.wantSameAddresses(moved, sc.add(sc.a, sc.vmPod("vm/2"), r))
		})
	}
}

func TestNewInterfaceLeavesTheClaimThatTheGuestUses(t *testing.T) {
	sc := newScene(t)
	r := sticky(sparse)
	first := sc.add(sc.a, sc.vmPod("vm/1"), guest(r, lan))
	sc.stop(first)
	source := sc.wantSameAddresses(first, sc.add(sc.a, sc.vmPod("vm/2"), guest(r, wan))) // inherits the claim of lan
	if got := sc.add(sc.b, sc.vmPod("vm/2"), guest(r, wan), guest(r, lan)).addrs; got[0] != source.addrs[0] || len(sc.mem.claims) != 2 {
		t.Errorf("got %s and %d claims, want %s first and 2", got, len(sc.mem.claims), source.addrs)
	}
}

func TestMigrationKeepsExcludedStickyAddress(t *testing.T) {
	sc := newScene(t)
	smaller := guest(sticky(request("10.0.0.2-10.0.0.2/24")), lan)
	source := sc.add(sc.a, sc.vmPod("vm/1"), guest(sticky(one), lan))
	target := sc.wantSameAddresses(source, sc.add(sc.b, sc.vmPod("vm/1"), smaller))
	sc.stop(source)
	sc.stop(target)
	sc.gets("10.0.0.2", sc.a, sc.vmPod("vm/2"), smaller)
}

func TestVMThatRunsDuringUpgrade(t *testing.T) {
	for _, r := range []ipam.Request{guest(dual, lan), guest(sticky(dual), lan)} {
		sc := newScene(t)
		old := r
		old.VM = false
		source := sc.add(sc.a, sc.vmPod("vm/1"), old)
		sc.wantAddError(ErrInUse, sc.b, sc.vmPod("vm/1"), r)
		sc.a.stopAgent()
		source.requests[0].VM = true // the new agent knows which pods are launchers
		sc.inject("update", crashBefore, 1)
		sc.startAgent(sc.a)
		sc.run(time.Minute)
		target := sc.wantSameAddresses(source, sc.add(sc.b, sc.vmPod("vm/1"), r))
		sc.stop(source)
		sc.stop(target)
		sc.wantLeasesAfter(0, 0)
	}
}
