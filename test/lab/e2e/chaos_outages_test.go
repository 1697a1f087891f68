// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package e2e_test

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"

	"github.com/weftnet/weft/test/lab"
	"github.com/weftnet/weft/test/lab/audit"
)

// stepsPerOutage gives a run of 60 operations each kind of outage.
const stepsPerOutage = 4

// nodeOutages spare the first node, which has the pods with host-local.
func nodeOutages() []chaosOperation {
	return []chaosOperation{
		{1, func(c *chaos) { c.reboot() }},
		{1, func(c *chaos) { c.reboot(stateDir) }},
		{1, (*chaos).drain},
		{1, (*chaos).fullDisk},
		{1, (*chaos).loseNodesSandboxes},
	}
}

// reboot restarts a node without a drain. The StatefulSet has a pod there, which is also on the network with sbr.
func (c *chaos) reboot(lost ...string) {
	n := pick(c, c.cp.Nodes()[1:]...)
	c.note("move db-0 to %s, and reboot that node, which loses %s", n.Name, lost)
	c.moveStickyPod(n)

	c.expectNewSandboxes(n)
	c.must(n.Reboot(c.t.Context(), lost...))
	c.audit()

	c.at(n).awaitOnlyRecordsOfThisBoot()
	c.awaitQuietDoctor("NetworkAttachmentDefinition") // lint rightly warns about host-local
}

func (c *chaos) moveStickyPod(to *lab.Node) {
	if c.get("db-0").Spec.NodeName != to.Name {
		others := slices.DeleteFunc(c.cp.Nodes(), func(n *lab.Node) bool { return n == to })
		c.cordon(others, true)
		c.kubectl("delete", "pod", "db-0")
		c.audit()
		c.cordon(others, false)
	}

	if networks := audit.Requested(c.get("db-0")); !slices.Contains(networks, "extra") {
		c.setNetworks("db-0", strings.Join(append(networks, "extra"), ","))
		c.audit()
	}
}

func (c *chaos) drain() {
	n := pick(c, c.cp.Nodes()[1:]...)
	c.note("drain %s", n.Name)
	c.meanwhile("the drain", func() error {
		_, err := c.cp.Kubectl(c.t.Context(), "", "drain", n.Name, "--ignore-daemonsets", "--timeout=3m")
		return err
	})
	c.audit()
	c.kubectl("uncordon", n.Name)
}

// fullDisk deletes a pod of the StatefulSet while its node's state directory has no room.
func (c *chaos) fullDisk() {
	r := c.at(pick(c, c.cp.Nodes()[1:]...))
	lack := pick(c, shortages()...)
	c.note("move db-0 to %s, and delete it while that node has no free %s", r.node.Name, lack.name)
	c.moveStickyPod(r.node)
	r.useSmallStateDisk()

	r.fillDisk(lack)
	c.meanwhile("the deletion", func() error {
		_, err := c.cp.Kubectl(c.t.Context(), "", "delete", "pod", "db-0", "--namespace="+c.ns, "--timeout=3m")
		return err
	})
	r.makeRoom()
}

// loseNodesSandboxes makes containerd forget a node's sandboxes. Their successors must start beside them, with their
// sticky addresses. Orphan cleanup undoes the lost ones once their namespaces are removed.
func (c *chaos) loseNodesSandboxes() {
	r := c.at(pick(c, c.cp.Nodes()[1:]...))
	serving := pick(c, false, true)
	c.note("move db-0 to %s, and lose that node's sandboxes (still serving: %t)", r.node.Name, serving)
	c.moveStickyPod(r.node)
	before := c.expectNewSandboxes(r.node)

	lost := r.loseSandboxes(serving)
	lost.restart()
	c.await("new sandboxes", func([]audit.Sandbox) error {
		for _, pod := range before {
			if now := c.get(pod.Name); now.Status.PodIP == pod.Status.PodIP {
				return fmt.Errorf("pod %s: %s", pod.Name, c.lastEvent(pod.Name))
			}
		}
		return nil
	})

	lost.end()
	c.await("orphan cleanup", func([]audit.Sandbox) error {
		for _, namespace := range lost.namespaces {
			if left := r.shell("grep -ls " + namespace + " " + stateDir + "/attachments/* || :"); left != "" {
				return errors.New(left)
			}
		}
		return nil
	})
}

// expectNewSandboxes allows the pods of a node to lose their connections and their addresses, except sticky ones. It
// returns those that are running.
func (c *chaos) expectNewSandboxes(n *lab.Node) (running []corev1.Pod) {
	c.traffic.Forget(n.Name, "primary")
	for _, network := range c.networks {
		c.traffic.Forget(n.Name, network.Name)
	}

	for _, pod := range c.objects().Pods {
		if pod.Spec.NodeName != n.Name {
			continue
		}
		c.history.Restart(pod.UID)
		if pod.Status.Phase == corev1.PodRunning {
			running = append(running, pod)
		}
	}
	return running
}
