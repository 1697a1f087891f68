// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package vmi_test

import (
	"context"
	"testing"

	corev1 "k8s.io/api/core/v1"

	"github.com/weftnet/weft/test/lab"
	"github.com/weftnet/weft/test/lab/guest"
)

// TestKubeVirt runs beside KubeVirt's real virt-api and virt-controller, which it compiles.
func TestKubeVirt(t *testing.T) {
	kubeVirt, err := lab.Cluster(t).StartKubeVirt(t.Context())
	if kubeVirt != nil {
		t.Cleanup(func() { check(t, kubeVirt.Stop(context.WithoutCancel(t.Context()))) })
	}
	check(t, err)
	check(t, lab.Cluster(t).ApplyAgentManifests(t.Context(), "ipam/crd-addressleases.yaml", "ipam/crd-ipamclaims.yaml", "ipam/rbac.yaml", "ipam/policy.yaml",
		"policy/crd-multi-networkpolicies.yaml", "policy/rbac.yaml"))
	t.Run("status", keepsOutOfStatus)
	t.Run("bridge binding", func(t *testing.T) {
		nodes := startBridgedNodes(t, kubeVirt)
		t.Run("a VM keeps its connections", func(t *testing.T) { keepsConnections(t, nodes) })
		t.Run("a VM of the previous release migrates", func(t *testing.T) { migratesAfterUpgrade(t, nodes) })
		t.Run("guide", func(t *testing.T) { followGuide(t, nodes) })
	})
}

const reported = `
apiVersion: v1
kind: Node
metadata: {name: ` + node + `}
---
apiVersion: k8s.cni.cncf.io/v1
kind: NetworkAttachmentDefinition
metadata: {name: red}
---
apiVersion: kubevirt.io/v1
kind: VirtualMachineInstance
metadata: {name: ` + name + `}
spec:
  domain:
    memory: {guest: 128Mi}
    devices: {interfaces: [{name: red, bridge: {}}, {name: default, masquerade: {}}]}
  networks: [{name: red, multus: {networkName: red}}, {name: default, pod: {}}]
`

// keepsOutOfStatus checks that KubeVirt's webhook reverts the mode publish, and that report works.
func keepsOutOfStatus(t *testing.T) {
	c := newCluster(t)
	ns := "--namespace=" + c.ns
	lab.Apply(t, reported, ns)
	pod := c.schedule(node)
	kubectl(t, "", "annotate", "pod", pod.Name, ns, "k8s.v1.cni.cncf.io/network-status="+launcherStatus(c.ns))
	c.setPhase(pod, corev1.PodRunning)
	c.runVMI()
	p := launcher(t, string(pod.UID))
	g := start(t, p, c.ns+"_"+name, guest.NIC{Name: "default", MAC: "02:00:00:00:00:01"}, guest.NIC{Name: "red", MAC: "02:00:00:00:00:02"})()

	t.Run("publish is reverted", func(t *testing.T) {
		a := startAgent(t, "publish")
		waitKubectl(t, "StatusWriteReverted.*set vmi.mode to report", "", "get", "events", ns)
		do(t, g, "sleep 6") // several polls, and longer than the first retry delay
		if n := a.metric(t, `weft_vmi_status_writes_total{outcome="failed"}`); n != "1" {
			t.Errorf("%s failed writes, want 1", n)
		}
	})
	besideKubeVirt(t, c.ns, p, g)
}
