// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package api_test

import (
	"fmt"
	"testing"

	"github.com/weftnet/weft/internal/eventually"
	"github.com/weftnet/weft/internal/ipam/lease"
	"github.com/weftnet/weft/test/lab"
)

// startVMI creates the VMI of a VM named vm, or replaces it. It returns a function that creates a launcher
// pod on a node. The VM itself does not exist.
func (r *ipamRig) startVMI() func(name, node string) lease.Reference {
	r.t.Helper()
	uid := func(kind, name string) string {
		out, err := lab.Cluster(r.t).Kubectl(r.t.Context(), "", "get", kind, name, "--namespace="+r.namespace, "--output=jsonpath={.metadata.uid}")
		r.must(err)
		return out
	}
	const owner = `ownerReferences: [{apiVersion: kubevirt.io/v1, kind: %s, name: vm, uid: %q, controller: true}]`
	r.kubectl("delete", "virtualmachineinstances", "--all", "--namespace="+r.namespace)
	lab.Apply(r.t, fmt.Sprintf("---\n{apiVersion: kubevirt.io/v1, kind: VirtualMachineInstance, metadata: {name: vm, "+owner+"}, spec: {}}", "VirtualMachine", "vm-uid"), "--namespace="+r.namespace)
	vmi := uid("virtualmachineinstances", "vm")
	return func(name, node string) lease.Reference {
		r.t.Helper()
		lab.Apply(r.t, fmt.Sprintf("---\n{apiVersion: v1, kind: Pod, metadata: {name: %s, labels: {kubevirt.io/created-by: %q}, "+owner+"}, spec: {nodeName: %s, containers: [{name: main, image: none}]}}",
			name, vmi, "VirtualMachineInstance", vmi, node), "--namespace="+r.namespace)
		r.t.Cleanup(func() { r.kubectl("delete", "pod", name, "--namespace="+r.namespace, "--force") })
		return lease.Reference{Namespace: r.namespace, Name: name, UID: uid("pod", name)}
	}
}

func newVMRig(t *testing.T) *ipamRig {
	t.Helper()
	r := newIPAMRig(t)
	r.kubectl("apply", "--filename=../vmi/testdata/crd.yaml")
	r.kubectl("wait", "--for=condition=Established", "crd", "--all")
	return r
}

func TestIPAMVMKeepsAddressWithoutClaim(t *testing.T) {
	r := newVMRig(t)
	a := r.allocator("a")
	b := r.allocator("b")
	launch := r.startVMI()
	req := r.request(`"range":"10.0.0.5-10.0.0.5/24"`, "")
	req.VM = true
	source, target := launch("source", "a"), launch("target", "b")
	r.gets("10.0.0.5/24", a, source, req)
	r.gets("10.0.0.5/24", b, target, req)
	r.release(a, source)
	r.must(r.count("b", 1))
	r.release(b, target)
	r.must(r.count("", 0))
}

func TestIPAMStickyVMRestartsAndMovesToAnotherSubnet(t *testing.T) {
	r := newVMRig(t)
	r.node("a", nil)
	a := r.allocator("a")
	req := r.request(stickyPool, "")
	req.VM = true
	first := r.startVMI()("first", "a")
	r.gets("10.0.0.5/24", a, first, req)
	r.release(a, first)
	r.kubectl("patch", "ipamclaim", "vm.net1", "--namespace="+r.namespace, "--type=merge", `--patch={"metadata":{"ownerReferences":null}}`) // as after a restore

	second := r.startVMI()("second", "a")
	r.gets("10.0.0.5/24", a, second, req)
	r.release(a, second)
	if c, err := r.admin.Claim(t.Context(), r.namespace, "vm.net1"); len(c.OwnerReferences) != 1 || c.OwnerReferences[0].UID != "vm-uid" {
		t.Fatalf("got the owners %v, %v; want the VM", c.OwnerReferences, err)
	}

	const renumbered = `"range":"10.1.0.5-10.1.0.5/24","sticky":true`
	r.applyNetwork(renumbered)
	req = r.request(renumbered, "")
	req.VM = true
	r.gets("10.1.0.5/24", a, r.startVMI()("third", "a"), req)
	operate(t, "--enable-ipam", "--look=200ms", "--lease=30s", "--sticky-release-delay=1s").ready()
	eventually.NoError(t, "the old address to be released", func() error { return r.count("", 1) })
}
