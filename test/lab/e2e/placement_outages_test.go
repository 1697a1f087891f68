// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package e2e_test

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/weftnet/weft/test/lab"
)

// The webhook refuses pods while no replica answers, so none of these operations may need such a pod.
func TestPlacementBlocksNoOperationOnTheCluster(t *testing.T) {
	needs(t, muchTime)
	r := &brokenRig{rig: newRig(t), cli: lab.Program(t, "weft")}
	if len(r.cp.Nodes()) > 1 {
		t.Skip("needs NODES=1, so that no replica survives")
	}
	r.reachWebhooks()
	r.withPlacement("--set=operator.replicas=1")
	r.step("the first helm install --wait has succeeded")

	lab.Apply(t, statefulSet("db", "late", ""), "--namespace="+r.ns)
	r.says(1, "doctor --cluster", "StatefulSet "+r.ns+"/db", "placement does not find the NetworkAttachmentDefinition "+r.ns+"/late")
	require.Empty(t, r.kubectl("get", "pods", "--output=name"))
	lab.Apply(t, onHostLink("late", "data"), "--namespace="+r.ns)
	r.awaitPlacedReplica()
	r.step("the pod of a late NAD is placed")

	r.restartCluster()
	r.kubectl("delete", "pod", "db-0")
	r.awaitPlacedReplica()
	r.step("the cluster has restarted")

	r.kubectl("drain", r.node.Name, "--ignore-daemonsets", "--timeout=2m")
	r.wait("the webhook to refuse a pod", func() error {
		if err := r.admitsWithPlacement(); !strings.Contains(fmt.Sprint(err), "failed calling webhook") {
			return fmt.Errorf("got %w", err)
		}
		return nil
	})
	r.kubectl("uncordon", r.node.Name)
	r.awaitPlacedReplica()
	r.step("the only node was drained")

	r.helm("upgrade", "--reset-then-reuse-values", "--wait=false", "--set=uninstall.enabled=true")
	r.kubectl("delete", "statefulset", "db", "--cascade=foreground")
	r.wait("the withdrawal", r.rolledOut)
	r.create("after", "data")
	r.running("after")
	r.remove("after")
	r.step("after the withdrawal, a pod that requests a network starts")
}

// restartCluster stops the control plane and the node at once, as a power cut does.
func (r *rig) restartCluster() {
	components := []string{lab.Etcd, lab.APIServer, lab.ControllerManager, lab.Scheduler}
	for _, name := range slices.Backward(components) {
		r.must(r.cp.End(r.ctx(), name, syscall.SIGKILL))
	}

	rebooted := make(chan error)
	go func() { rebooted <- r.node.Reboot(r.ctx()) }()
	for _, name := range components {
		r.must(r.cp.Start(name))
	}
	r.must(errors.Join(r.cp.Ready(r.ctx()), <-rebooted))
}

// awaitPlacedReplica waits until the pod db-0 runs with the affinity and the interface of its network.
func (r *rig) awaitPlacedReplica() {
	r.t.Helper()
	r.wait("db-0 to have its network", func() error {
		_, err := r.cp.Kubectl(r.ctx(), "", "--namespace="+r.ns, "exec", "db-0", "--", "ip", "link", "show", "net1")
		return err
	})
	require.NotNil(r.t, r.get("db-0").Spec.Affinity)
}
