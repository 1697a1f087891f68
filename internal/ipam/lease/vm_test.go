// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package lease

import (
	"context"
	"errors"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/weftnet/weft/internal/ipam"
)

// The pod's names for the VM's interfaces lan and wan.
const lan, wan = "pod094a367b026", "pod611f9708e31"

func (s simStore) Launchers(ctx context.Context, _ string, vmi types.UID) ([]Pod, error) {
	return send(ctx, s, "list pods", func() (pods []Pod, _ error) {
		for _, box := range s.w.sandboxes {
			if p := s.w.pods[box.Pod.Name]; p.Controller.UID == vmi {
				p.Node = box.node.name
				pods = append(pods, p)
			}
		}
		return pods, nil
	})
}

// VM takes the VM's UID from that of the VMI, which is VM/RUN.
func (s simStore) VM(ctx context.Context, _ string, vmi metav1.OwnerReference) (metav1.OwnerReference, error) {
	return send(ctx, s, "get vmi", func() (metav1.OwnerReference, error) {
		uid, _, ok := strings.Cut(string(vmi.UID), "/")
		if !ok {
			return metav1.OwnerReference{}, ErrMissing
		}
		return metav1.OwnerReference{Kind: vmKind, Name: vmi.Name, UID: types.UID(uid)}, nil
	})
}

// vmPod returns a new launcher pod of a VMI named vm.
func (w *world) vmPod(vmi string) Reference {
	return w.newPod("", metav1.OwnerReference{Kind: vmiKind, Name: "vm", UID: types.UID(vmi)})
}

func guest(r ipam.Request, ifName string) ipam.Request {
	r.VM = true
	r.Interface = ifName
	return r
}

func onNetwork(r ipam.Request, name, space string) ipam.Request {
	r.Network = "ns/" + name
	r.CNIName = name
	r.Space = space
	return r
}

// extensionsClaim creates a claim as ipam-extensions does.
func (w *world) extensionsClaim(name string) {
	w.newClaim(name)
	c := w.mem.claims["ns/"+name].OwnedBy(metav1.OwnerReference{Kind: vmKind, Name: "vm", UID: "vm"})
	c.Finalizers = []string{"kubevirt.io/persistent-ipam"}
	w.mem.claims["ns/"+name] = c
}

func (sc scene) stop(s *sandbox) {
	sc.del(s)
	sc.deletePod(s.Pod)
	sc.run(time.Second)
}

func TestLaunchersOfOneVMIShareAddressesWithoutClaim(t *testing.T) {
	w := newScene(t)
	requests := []ipam.Request{guest(dual, lan), guest(dual, wan)}
	source := w.add(w.a, w.vmPod("vm/1"), requests...)
	w.stop(w.same(source, w.add(w.b, w.vmPod("vm/1"), requests...))) // a failed migration
	target := w.same(source, w.add(w.b, w.vmPod("vm/1"), requests...))
	w.stop(source)
	w.leasesAfter(time.Hour, 4)
	w.addWants(ErrInUse, w.a, w.vmPod("other/1"), guest(asking(single, source.addrs[0]), lan))
	w.stop(target)
	w.leasesAfter(0, 0)
	if len(w.mem.claims) > 0 {
		t.Errorf("got the claims %v, want none", w.mem.claims)
	}
}

func TestMigrationToAnotherZoneIsRefused(t *testing.T) {
	zoned := func(ranges ...string) ipam.Request {
		r := guest(request(ranges...), lan)
		r.ByNode = true
		return r
	}
	for _, ifName := range []string{lan, "net1"} {
		w := newScene(t)
		source := w.add(w.a, w.vmPod("vm/1"), guest(one, ifName))
		w.addWants(ErrNotKept, w.b, w.vmPod("vm/1"), zoned("10.9.0.1-10.9.0.9/24"))
		w.leasesAfter(0, 1)
		w.stop(w.same(source, w.add(w.b, w.vmPod("vm/1"), zoned("10.0.0.8-10.0.0.9/24")))) // another part of one subnet
		w.stop(w.add(w.b, w.vmPod("vm/1"), zoned("10.0.0.1-10.0.0.9/24", "10.9.0.1-10.9.0.9/24")))
		w.stop(source)
		w.add(w.b, w.vmPod("vm/2"), zoned("10.9.0.1-10.9.0.9/24"))
	}
}

func TestMigrationAfterRenumberingIsReported(t *testing.T) {
	w := newScene(t)
	w.add(w.a, w.vmPod("vm/1"), guest(sticky(one), lan))
	target := w.add(w.b, w.vmPod("vm/1"), guest(sticky(sparse), lan))
	var err error
	w.spawn(func() { err = w.b.agent.CheckTarget(t.Context(), target.Pod, target.requests, target.results) })
	w.run(time.Second)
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
			w := newScene(t)
			source := w.add(w.a, w.vmPod("vm/1"), tt.source...)
			var kept []int
			for _, addr := range w.add(w.b, w.vmPod("vm/1"), tt.target...).addrs {
				kept = append(kept, slices.Index(source.addrs, addr))
			}
			if !slices.Equal(kept, tt.kept) {
				t.Errorf("got the source's addresses %v, want %v", kept, tt.kept)
			}
		})
	}
}

func TestStickyAddressesBelongToTheVM(t *testing.T) {
	w := newScene(t)
	w.startOperator()
	requests := []ipam.Request{guest(sticky(sparse), lan), guest(sticky(sparse), wan)}
	first := w.add(w.a, w.vmPod("vm/1"), requests...)
	target := w.same(first, w.add(w.b, w.vmPod("vm/1"), requests...))
	w.stop(first)
	w.stop(target)
	w.leasesAfter(time.Hour, 2)
	second := w.same(first, w.add(w.a, w.vmPod("vm/2"), requests...))
	if owners := w.mem.claims["ns/vm."+lan].OwnerReferences; len(owners) != 1 || owners[0].Kind != vmKind || owners[0].UID != "vm" {
		t.Errorf("got the owners %v, want the VM", owners)
	}
	w.deleteLeases()
	w.leasesAfter(time.Second, 2)
	if w.lease(first.addrs[0]).Spec.Claim == nil {
		t.Error("want the lost lease recreated with its claim")
	}
	w.stop(second)

	w.addWants(ErrClaim, w.a, w.vmPod("recreated/1"), requests...)
	clear(w.mem.claims) // by the garbage collector
	w.add(w.a, w.vmPod("recreated/1"), requests...)
	w.leasesAfter(2*time.Minute, 2)
}

func TestVMIWithoutVMGetsNoClaim(t *testing.T) {
	w := newScene(t)
	w.stop(w.add(w.a, w.vmPod("alone"), guest(sticky(sparse), lan)))
	w.leasesAfter(0, 0)
}

func TestMigrationKeepsAddressOfDeletedClaim(t *testing.T) {
	w := newScene(t)
	r := guest(sticky(sparse), lan)
	w.startOperator()
	source := w.add(w.a, w.vmPod("vm/1"), r)
	clear(w.mem.claims)
	target := w.same(source, w.add(w.b, w.vmPod("vm/1"), r))
	w.stop(source)
	w.stop(target)
	w.leasesAfter(2*time.Minute, 0)
}

func TestTwoInterfacesFindTheirClaimsFromExtensions(t *testing.T) {
	w := newScene(t)
	w.extensionsClaim("vm.lan")
	first := w.add(w.a, w.vmPod("vm/1"), guest(withClaim(sparse, "vm.lan"), lan))
	w.stop(first)
	w.extensionsClaim("vm.wan")
	second := w.add(w.b, w.vmPod("vm/2"), guest(sticky(sparse), wan), guest(sticky(sparse), lan))
	if names := slices.Sorted(maps.Keys(w.mem.claims)); second.addrs[1] != first.addrs[0] || len(names) != 2 {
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
			w := newScene(t)
			w.extensionsClaim("vm.lan")
			old := w.add(w.a, w.vmPod("vm/1"), guest(withClaim(lowest(sparse), "vm.lan"), lan))
			w.mem.put(Object("red", "ns/new", old.addrs[0], Holder{Node: w.a.name + "x"}), true)
			r := guest(withClaim(next, "vm.lan"), lan)
			moved := w.add(w.b, w.vmPod("vm/1"), r)
			if got := w.mem.claims["ns/vm.lan"].Addresses(); !slices.Equal(got, []netip.Addr{moved.addrs[0], old.addrs[0]}) {
				t.Errorf("the claim has %s, want the new address and then the old", got)
			}
			w.stop(old)
			w.stop(moved)
			w.same(moved, w.add(w.a, w.vmPod("vm/2"), r))
		})
	}
}

func TestNewInterfaceLeavesTheClaimThatTheGuestUses(t *testing.T) {
	w := newScene(t)
	r := sticky(sparse)
	first := w.add(w.a, w.vmPod("vm/1"), guest(r, lan))
	w.stop(first)
	source := w.same(first, w.add(w.a, w.vmPod("vm/2"), guest(r, wan))) // inherits the claim of lan
	if got := w.add(w.b, w.vmPod("vm/2"), guest(r, wan), guest(r, lan)).addrs; got[0] != source.addrs[0] || len(w.mem.claims) != 2 {
		t.Errorf("got %s and %d claims, want %s first and 2", got, len(w.mem.claims), source.addrs)
	}
}

func TestMigrationKeepsExcludedStickyAddress(t *testing.T) {
	w := newScene(t)
	smaller := guest(sticky(request("10.0.0.2-10.0.0.2/24")), lan)
	source := w.add(w.a, w.vmPod("vm/1"), guest(sticky(one), lan))
	target := w.same(source, w.add(w.b, w.vmPod("vm/1"), smaller))
	w.stop(source)
	w.stop(target)
	w.gets("10.0.0.2", w.a, w.vmPod("vm/2"), smaller)
}

func TestVMThatRunsDuringUpgrade(t *testing.T) {
	for _, r := range []ipam.Request{guest(dual, lan), guest(sticky(dual), lan)} {
		w := newScene(t)
		old := r
		old.VM = false
		source := w.add(w.a, w.vmPod("vm/1"), old)
		w.addWants(ErrInUse, w.b, w.vmPod("vm/1"), r)
		w.a.stopAgent()
		source.requests[0].VM = true // the new agent knows which pods are launchers
		w.inject("update", crashBefore, 1)
		w.startAgent(w.a)
		w.run(time.Minute)
		target := w.same(source, w.add(w.b, w.vmPod("vm/1"), r))
		w.stop(source)
		w.stop(target)
		w.leasesAfter(0, 0)
	}
}
