// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package e2e_test

import (
	"fmt"
	"regexp"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/weftnet/weft/test/lab"
)

const vmAddress = "192.0.2.10"

// emulatedVM takes a namespace. The range has one address. The host's kernel may lack the dummy links that
// the bridge binding needs, so the network replaces the pod network, and masquerade connects the guest.
const emulatedVM = `
apiVersion: k8s.cni.cncf.io/v1
kind: NetworkAttachmentDefinition
metadata: {name: lan}
spec:
  config: '{"cniVersion":"1.0.0","type":"macvlan","master":"data",
    "ipam":{"type":"weft-ipam","range":"` + vmAddress + `-` + vmAddress + `/24"}}'
---
apiVersion: kubevirt.io/v1
kind: VirtualMachine
metadata: {name: ` + vmName + `}
spec:
  runStrategy: Always
  template:
    metadata:
      annotations: {v1.multus-cni.io/default-network: %s/lan}
    spec:
      terminationGracePeriodSeconds: 0
      domain:
        cpu: {model: ` + lab.CPUModel + `}
        machine: {type: ` + lab.MachineType + `}
        memory: {guest: 384Mi}
        resources: {limits: {cpu: "1"}} # turns off parallel migration, whose connections QEMU 7.2 can confuse
        devices: {autoattachGraphicsDevice: false, interfaces: [{name: default, masquerade: {}}]}
      networks: [{name: default, pod: {}}]
`

// TestKubeVirt runs VMs on two nodes.
//
// Real: virt-api, virt-controller, virt-handler, virt-launcher, libvirt, QEMU, the guest and its agent.
// KubeVirt's daemons run outside pods and without virt-operator, and libvirtd stands in for virtqemud.
func TestKubeVirt(t *testing.T) {
	needs(t, vmNode)
	r := newRig(t)
	nodes := r.withKubeVirt()
	r.kubectl("apply", "--dry-run=server", "--filename=../../../examples/cluster/vm.yaml")

	t.Run("migration", func(t *testing.T) { r.forVMs(t).migratesWithMasquerade() })
	t.Run("first addresses", func(t *testing.T) { r.forVMs(t).reportsFirstAddresses() })
	t.Run("MAC address", func(t *testing.T) { r.forVMs(t).keepsMAC(nodes) })
}

// forVMs returns the rig for a subtest. It deletes the subtest's VMs, and logs them after a failure.
func (r *rig) forVMs(t *testing.T) *rig {
	t.Helper()
	sub := *r
	sub.t = t
	t.Cleanup(func() {
		if t.Failed() {
			t.Log(r.cp.Kubectl(r.ctx(), "", "--namespace="+r.ns, "get", "vmi,vmim,vminr,events", "--output=yaml"))
			t.Log(r.cp.Kubectl(r.ctx(), "", "--namespace="+r.ns, "logs", "--selector=kubevirt.io=virt-launcher", "--tail=40"))
		}
		if _, err := r.cp.Kubectl(r.ctx(), "", "--namespace="+r.ns, "delete", "vm,vmi,vmim", "--all", "--timeout="+limit.String()); err != nil {
			t.Error(err)
		}
	})
	return &sub
}

// migratesWithMasquerade live-migrates a VM. The VM keeps its address and a TCP connection, and its report follows it
// and agrees with virt-handler.
func (r *rig) migratesWithMasquerade() {
	t := r.t
	lab.Apply(t, fmt.Sprintf(emulatedVM, r.ns), "--namespace="+r.ns)
	r.kubectl("wait", "vm/"+vmName, "--for=condition=Ready", "--timeout="+limit.String())
	source := r.reportFollowsVM()
	stream, err := r.cp.OpenStream(t.Context(), vmAddress+":7")
	require.NoError(t, err)
	defer stream.Close()
	require.NoError(t, stream.Flows(), "before the migration")
	r.step("the VM runs on %s", source)
	// The source pod falls silent only when the target announces the address. An ARP request from it before
	// that would draw the connection back to it.
	launcher := r.get(r.kubectl("get", "pods", "--selector=kubevirt.io=virt-launcher", "--output=jsonpath={.items[0].metadata.name}"))
	r.inNetwork(launcher, "ip", "neighbour", "change", lab.DataAddress, "dev", "eth0", "nud", "permanent")

	r.migrate(vmName, launcher.Name, stream)
	assert.NotEqual(t, source, r.reportFollowsVM(), "the VM's node")
	r.create("other", "lan")
	r.event("other", "no free address")
	r.kubectl("delete", "vm/"+vmName, "pod/other")
}

// migrate live-migrates a VM away from its launcher pod, and checks that the connection to it survives.
func (r *rig) migrate(vm, launcher string, stream *lab.Stream) {
	r.t.Helper()
	lab.Apply(r.t, "apiVersion: kubevirt.io/v1\nkind: VirtualMachineInstanceMigration\nmetadata: {name: drain}\nspec: {vmiName: "+vm+"}", "--namespace="+r.ns)
	r.kubectl("wait", "vmim/drain", "--for=jsonpath={.status.phase}=Succeeded", "--timeout="+limit.String())
	r.step("the VM has migrated")
	require.NoError(r.t, stream.Flows(), "after the migration")
	r.step("data flows")

	r.kubectl("wait", "pod/"+launcher, "--for=jsonpath={.status.phase}=Succeeded", "--timeout="+limit.String())
	require.NoError(r.t, stream.Flows(), "after the source pod has ended")
}

// withKubeVirt installs KubeVirt on two further nodes, which it returns, and enables IPAM, hot-plug and reports.
func (r *rig) withKubeVirt() (nodes []*lab.Node) {
	r.t.Helper()
	must := func(err error) {
		if r.t.Helper(); err != nil {
			r.t.Fatal(err)
		}
	}
	kubeVirt, err := r.cp.StartKubeVirt(r.t.Context())
	if kubeVirt != nil {
		r.t.Cleanup(func() { must(kubeVirt.Stop(r.ctx())) })
	}
	must(err)
	r.t.Cleanup(func() {
		_, err := r.cp.Kubectl(r.ctx(), "", "delete", "--ignore-not-found",
			"--filename=../../../deploy/vmi/report/policy.yaml", "--filename=../../../deploy/vmi/report/crd-vminetworkreports.yaml")
		must(err)
	})
	r.overlaid(r.chartConfigPatch("--set=vmi.mode=report"), "ipam", "upkeep", "vmi", "vmi/report")
	for range 2 {
		node, err := r.cp.StartNode(r.t.Context())
		must(err)
		r.t.Cleanup(func() { must(node.Remove(r.ctx())) })
		must(kubeVirt.AddHandler(r.t.Context(), node))
		nodes = append(nodes, node)
	}
	r.kubectl("rollout", "status", "daemonset/"+agentName, "--namespace="+agentNamespace, "--timeout="+limit.String())
	must(r.cp.Script(r.t.Context(), "ip address add "+lab.DataAddress+"/24 dev data0"))
	r.t.Cleanup(func() { must(r.cp.Script(r.ctx(), "ip address flush dev data0")) })
	r.step("KubeVirt is ready")
	return nodes
}

// reportFollowsVM waits until the agent on the VM's node reports what virt-handler does, and returns the
// node.
func (r *rig) reportFollowsVM() (node string) {
	r.t.Helper()
	node = r.kubectl("get", "vmi", vmName, "--output=jsonpath={.status.nodeName}")
	want := regexp.MustCompile(vmAddress + " +connected +True +True +" + node + " ")
	r.wait("the report from "+node, func() error {
		row, err := r.cp.Kubectl(r.t.Context(), "", "--namespace="+r.ns, "get", "vminr", vmName, "--output=wide", "--no-headers")
		if err == nil && !want.MatchString(row) {
			err = fmt.Errorf("got %s", row)
		}
		return err
	})
	return node
}
