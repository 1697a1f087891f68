// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package lease

import (
	"context"
	"net/netip"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/weftnet/weft/internal/ipam"
)

// The pod's names for the VM's interfaces lan and wan.
const lan, wan = "pod094a367b026", "pod611f9708e31"

// vmPod returns a new launcher pod of a VMI named vm. vmi is its UID: "vm/1" and "vm/2" are two runs of one
// VirtualMachine, and a UID without a slash has none. A second pod with the same vmi is a migration's target.
func (w *world) vmPod(vmi string) Reference {
	return w.newPod("", metav1.OwnerReference{Kind: vmiKind, Name: "vm", UID: types.UID(vmi)})
}

// zoned returns the request for lan on a network that gives the pod's node these ranges.
func zoned(ranges ...string) ipam.Request {
	r := guest(request(ranges...), lan)
	r.ByNode = true
	return r
}

// guest returns r as the request for an interface of a VM.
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

func (sc scene) checkTarget(s *sandbox) error {
	return sc.call(func(ctx context.Context) error { return s.node.agent.CheckTarget(ctx, s.Pod, s.requests, s.results) })
}

func TestLaunchersOfOneVMIShareAddressesWithoutClaim(t *testing.T) {
	sc := newScene(t)
	requests := []ipam.Request{guest(dual, lan), guest(dual, wan)}
	source := sc.add(sc.a, sc.vmPod("vm/1"), requests...)

	failedTarget := sc.add(sc.b, sc.vmPod("vm/1"), requests...)
	sc.wantSameAddresses(source, failedTarget)
	sc.stop(failedTarget)

	target := sc.add(sc.b, sc.vmPod("vm/1"), requests...)
	sc.wantSameAddresses(source, target)

	sc.stop(source)
	sc.wantLeasesAfter(time.Hour, 4)
	sameAddress := guest(asking(single, source.addrs[0]), lan)
	sc.wantAddError(ErrInUse, sc.a, sc.vmPod("other/1"), sameAddress)

	sc.stop(target)
	sc.wantLeasesAfter(0, 0)
	assert.Empty(t, sc.mem.claims)
}

func TestMigrationToAnotherZoneIsRefused(t *testing.T) {
	otherSubnet := zoned("10.9.0.1-10.9.0.9/24")
	restOfSubnet := zoned("10.0.0.8-10.0.0.9/24")
	bothSubnets := zoned("10.0.0.1-10.0.0.9/24", "10.9.0.1-10.9.0.9/24")

	for name, ifName := range map[string]string{"hashed name": lan, "ordinal name": "net1"} {
		t.Run(name, func(t *testing.T) {
			sc := newScene(t)
			source := sc.add(sc.a, sc.vmPod("vm/1"), guest(one, ifName))

			sc.wantAddError(ErrNotKept, sc.b, sc.vmPod("vm/1"), otherSubnet)
			sc.wantLeasesAfter(0, 1)

			target := sc.add(sc.b, sc.vmPod("vm/1"), restOfSubnet)
			sc.wantSameAddresses(source, target)
			sc.stop(target)

			target = sc.add(sc.b, sc.vmPod("vm/1"), bothSubnets)
			sc.wantAddress("10.0.0.1", target)
			sc.stop(target)

			sc.stop(source)
			restarted := sc.add(sc.b, sc.vmPod("vm/2"), otherSubnet)
			assert.NotEqual(t, source.addrs, restarted.addrs)
		})
	}
}

func TestMigrationAfterRenumberingIsReported(t *testing.T) {
	sc := newScene(t)
	sc.add(sc.a, sc.vmPod("vm/1"), guest(sticky(one), lan))

	target := sc.add(sc.b, sc.vmPod("vm/1"), guest(sticky(sparse), lan))

	assert.ErrorIs(t, sc.checkTarget(target), ErrNotKept)
}

func TestMigrationThatChangesInterfaces(t *testing.T) {
	onLAN := func(r ipam.Request) interfaces { return interfaces{guest(r, lan)} }
	belowRange := outside(request("10.0.0.5-10.0.0.9/24"), onlyAddr)
	twoSubnets := request("10.1.0.1-10.1.255.254/16", "10.0.0.1-10.0.0.1/24")

	for name, tt := range map[string]struct {
		source, target interfaces
		kept           []int // the source's index of each address of the target
	}{
		"ordinal names":  {interfaces{guest(sparse, "net1"), guest(sparse, "net2")}, interfaces{guest(sparse, lan), guest(sparse, wan)}, []int{0, 1}},
		"one more":       {interfaces{guest(sparse, wan)}, interfaces{guest(sparse, lan), guest(sparse, wan)}, []int{fresh, 0}},
		"another subnet": {onLAN(sparse), onLAN(onNetwork(single, "new", "")), []int{fresh}},
		"another NAD":    {onLAN(sparse), onLAN(onNetwork(sparse, "new", "")), []int{0}},
		"smaller range":  {onLAN(sparse), onLAN(request("10.1.0.1-10.1.0.1/16")), []int{0}},
		"a range added":  {onLAN(sticky(single)), onLAN(sticky(dual)), []int{0, fresh}},
		"overlap added":  {onLAN(sticky(sparse)), onLAN(sticky(overlapping)), []int{0, fresh}},
		"another space":  {onLAN(onNetwork(sparse, "data", "red")), onLAN(onNetwork(sparse, "data", "blue")), []int{0}},

		"requests its address": {onLAN(sticky(one)), onLAN(asking(pair, onlyAddr)), []int{0}},
		"requests another":     {onLAN(one), onLAN(asking(pair, onlyAddr.Next())), []int{fresh}},
		"the pod's own link":   {interfaces{sparse, guest(sparse, lan)}, interfaces{sparse, guest(sparse, lan)}, []int{fresh, 1}},

		"requests one below the range":    {onLAN(belowRange), onLAN(belowRange), []int{0, 1}},
		"requests one of a removed range": {onLAN(sticky(twoSubnets)), onLAN(sticky(outside(sparse, onlyAddr))), []int{0, 1}},

		"ordinal one removed":    {interfaces{guest(sparse, "net1"), guest(sparse, lan)}, onLAN(sparse), []int{1}},
		"ordinal on another NAD": {interfaces{guest(sparse, "net1")}, onLAN(onNetwork(sparse, "new", "")), []int{fresh}},
		"another ordinal":        {interfaces{guest(sparse, "net1")}, interfaces{guest(sparse, "net2")}, []int{fresh}},
		"another hashed name":    {interfaces{guest(sparse, wan)}, onLAN(sparse), []int{fresh}},
	} {
		t.Run(name, func(t *testing.T) {
			sc := newScene(t)
			source := sc.add(sc.a, sc.vmPod("vm/1"), tt.source...)

			target := sc.add(sc.b, sc.vmPod("vm/1"), tt.target...)

			sc.wantKept(tt.kept, source, target)
		})
	}
}

// A Service lists an address only on the network that the lease names for the pod.
func TestLeaseNamesTheNetworkThatAVMHasMigratedTo(t *testing.T) {
	sc := newScene(t)
	source := sc.add(sc.a, sc.vmPod("vm/1"), guest(one, lan))

	sc.add(sc.b, sc.vmPod("vm/1"), guest(onNetwork(one, "new", ""), lan))
	sc.stop(source)

	l := sc.lease(onlyAddr)
	assert.Equal(t, "ns/new", l.NetworkOf(l.Spec.Holders[0]))
}

func TestStickyAddressesBelongToTheVM(t *testing.T) {
	sc := newScene(t)
	sc.startOperator()
	requests := []ipam.Request{guest(sticky(sparse), lan), guest(sticky(sparse), wan)}
	first := sc.add(sc.a, sc.vmPod("vm/1"), requests...)

	migrated := sc.add(sc.b, sc.vmPod("vm/1"), requests...)
	sc.wantSameAddresses(first, migrated)

	sc.stop(first)
	sc.stop(migrated)
	sc.wantLeasesAfter(time.Hour, 2)

	restarted := sc.add(sc.a, sc.vmPod("vm/2"), requests...)
	sc.wantSameAddresses(first, restarted)
	assert.Equal(t, []metav1.OwnerReference{{Kind: vmKind, Name: "vm", UID: "vm"}}, sc.mem.claims["ns/vm."+lan].OwnerReferences)

	sc.deleteLeases()
	sc.wantLeasesAfter(time.Second, 2)
	assert.NotNil(t, sc.lease(first.addrs[0]).Spec.Claim, "claim of the recreated lease")

	// A new VM with the same name waits until the garbage collector has deleted the claims.
	sc.stop(restarted)
	sc.wantAddError(ErrClaim, sc.a, sc.vmPod("recreated/1"), requests...)
	clear(sc.mem.claims)
	sc.add(sc.a, sc.vmPod("recreated/1"), requests...)
	sc.wantLeasesAfter(2*time.Minute, 2)
}

func TestVMIWithoutVMGetsNoClaim(t *testing.T) {
	sc := newScene(t)
	s := sc.add(sc.a, sc.vmPod("alone"), guest(sticky(sparse), lan))

	sc.stop(s)

	sc.wantLeasesAfter(0, 0)
}

func TestMigrationKeepsAddressOfDeletedClaim(t *testing.T) {
	sc := newScene(t)
	r := guest(sticky(sparse), lan)
	sc.startOperator()
	source := sc.add(sc.a, sc.vmPod("vm/1"), r)

	clear(sc.mem.claims)
	target := sc.add(sc.b, sc.vmPod("vm/1"), r)
	sc.wantSameAddresses(source, target)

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

	assert.Equal(t, first.addrs[0], second.addrs[1], "address of lan")
	assert.Len(t, sc.mem.claims, 2)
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
			assert.Equal(t, []netip.Addr{moved.addrs[0], old.addrs[0]}, sc.mem.claims["ns/vm.lan"].Addresses())

			sc.stop(old)
			sc.stop(moved)
			restarted := sc.add(sc.a, sc.vmPod("vm/2"), r)
			sc.wantSameAddresses(moved, restarted)
		})
	}
}

func TestNewInterfaceLeavesTheClaimThatTheGuestUses(t *testing.T) {
	sc := newScene(t)
	r := sticky(sparse)
	first := sc.add(sc.a, sc.vmPod("vm/1"), guest(r, lan))
	sc.stop(first)
	source := sc.add(sc.a, sc.vmPod("vm/2"), guest(r, wan)) // inherits the claim of lan
	sc.wantSameAddresses(first, source)

	target := sc.add(sc.b, sc.vmPod("vm/2"), guest(r, wan), guest(r, lan))

	assert.Equal(t, source.addrs[0], target.addrs[0], "address of wan")
	assert.Len(t, sc.mem.claims, 2)
}

func TestMigrationKeepsExcludedStickyAddress(t *testing.T) {
	sc := newScene(t)
	smaller := guest(sticky(request("10.0.0.2-10.0.0.2/24")), lan)
	source := sc.add(sc.a, sc.vmPod("vm/1"), guest(sticky(one), lan))

	target := sc.add(sc.b, sc.vmPod("vm/1"), smaller)
	sc.wantSameAddresses(source, target)

	sc.stop(source)
	sc.stop(target)
	restarted := sc.add(sc.a, sc.vmPod("vm/2"), smaller)
	sc.wantAddress("10.0.0.2", restarted)
}

func TestVMThatRunsDuringUpgrade(t *testing.T) {
	for name, r := range map[string]ipam.Request{"plain": guest(dual, lan), "sticky": guest(sticky(dual), lan)} {
		t.Run(name, func(t *testing.T) {
			sc := newScene(t)
			beforeUpgrade := r
			beforeUpgrade.VM = false
			source := sc.add(sc.a, sc.vmPod("vm/1"), beforeUpgrade)
			sc.wantAddError(ErrInUse, sc.b, sc.vmPod("vm/1"), r)

			sc.a.stopAgent()
			source.requests[0].VM = true // the new agent knows which pods are launchers
			sc.inject("update", crashBefore, 1)
			sc.startAgent(sc.a)
			sc.run(time.Minute)

			target := sc.add(sc.b, sc.vmPod("vm/1"), r)
			sc.wantSameAddresses(source, target)

			sc.stop(source)
			sc.stop(target)
			sc.wantLeasesAfter(0, 0)
		})
	}
}

func TestMigrationKeepsTheAddressOfAReferencedClaim(t *testing.T) {
	sc := newScene(t)
	sc.extensionsClaim("vm.lan")
	r := guest(withClaim(sparse, "vm.lan"), lan)
	source := sc.add(sc.a, sc.vmPod("vm/1"), r)

	target := sc.add(sc.b, sc.vmPod("vm/1"), r)

	sc.wantSameAddresses(source, target)
}

func TestAddressOfAFailedTargetIsNotTheGuests(t *testing.T) {
	sc := newScene(t)
	sc.add(sc.a, sc.vmPod("vm/1"), guest(one, lan))
	failed := sc.add(sc.b, sc.vmPod("vm/1"), guest(sparse, lan))
	pod := sc.pods[failed.Pod.Name]
	pod.Finished = true
	sc.pods[failed.Pod.Name] = pod

	target := sc.add(sc.b, sc.vmPod("vm/1"), guest(one, lan))

	assert.NoError(t, sc.checkTarget(target))
}

func TestReplicasThatLookLikeLaunchersGetTheirOwnAddresses(t *testing.T) {
	sc := newScene(t)
	set := metav1.OwnerReference{Kind: "ReplicaSet", UID: "set"}

	first := sc.add(sc.a, sc.newPod("", set), guest(sparse, lan))
	second := sc.add(sc.b, sc.newPod("", set), guest(sparse, lan))

	assert.NotEqual(t, first.addrs, second.addrs)
}
