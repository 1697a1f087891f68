// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package e2e_test

import (
	"errors"
	"fmt"
	"os/exec"
	"reflect"
	"slices"
	"strings"
	"syscall"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/weftnet/weft/test/lab"
	"github.com/weftnet/weft/test/lab/audit"
	"github.com/weftnet/weft/test/lab/build"
)

// chaosOperation is a kind of operation.
type chaosOperation struct {
	weight int
	apply  func(*chaos)
}

// changes each start or stop a pod or change its interfaces. They do not wait.
func changes() []chaosOperation {
	return []chaosOperation{
		{3, (*chaos).scale},
		{2, (*chaos).rollOut},
		{2, (*chaos).deletePod},
		{3, (*chaos).hotPlug},
		{1, (*chaos).runJob},
		{1, (*chaos).editTemplate},
	}
}

// disruptions mostly apply a change too, and happen while it is in progress.
func disruptions() []chaosOperation {
	return []chaosOperation{
		{3, (*chaos).restartAgent},
		{2, (*chaos).agentOutage},
		{2, (*chaos).restartOperator},
		{2, func(c *chaos) { c.restartOnNode(lab.Kubelet) }},
		{2, func(c *chaos) { c.restartOnNode(lab.Containerd) }},
		{2, (*chaos).restartAPIServers},
		{2, (*chaos).moveRange},
		{2, (*chaos).changeSpace},
		{1, (*chaos).recreateNAD},
		{2, (*chaos).addOrDeleteNode},
		{3, (*chaos).recreateHostLink},
		{1, (*chaos).removeMaster},
		{4, (*chaos).editPolicy},
	}
}

// draw takes the next operation from a shuffled deck, so that even a short run has many kinds.
func (c *chaos) draw(name string, all []chaosOperation) chaosOperation {
	deck := c.decks[name]
	if len(deck) == 0 {
		for _, o := range all {
			deck = append(deck, slices.Repeat([]chaosOperation{o}, o.weight)...)
		}
		c.random.Shuffle(len(deck), func(i, j int) { deck[i], deck[j] = deck[j], deck[i] })
	}
	c.decks[name] = deck[1:]
	return deck[0]
}

func pick[T any](c *chaos, from ...T) T { return from[c.random.IntN(len(from))] }

// pickOther picks any value but the current one.
func pickOther[T comparable](c *chaos, current T, from ...T) T {
	return pick(c, slices.DeleteFunc(from, func(v T) bool { return v == current })...)
}

func (c *chaos) change() { c.draw("changes", changes()).apply(c) }

// beginChange applies a change, and returns when the kernel shows its first effect.
func (c *chaos) beginChange() {
	before := c.sandboxes()
	jobs := c.jobs
	c.change()
	c.await("the change to begin", func(now []audit.Sandbox) error {
		// A Job's pods may come and go between two readings.
		if reflect.DeepEqual(before, now) && (jobs == c.jobs || c.settled() != nil) {
			return errors.New("no sandbox has changed")
		}
		return nil
	})
}

func (c *chaos) scale() {
	w := pick(c, c.workloads...)
	if w.fixed {
		c.restart(w)
		return
	}
	w.replicas = pickOther(c, w.replicas, 1, 2, 3, 4)
	c.note("scale %s to %d", w.name, w.replicas)
	c.applyWorkload(w)
}

func (c *chaos) rollOut() { c.restart(pick(c, c.workloads...)) }

func (c *chaos) restart(w *workload) {
	if c.network("legacy").Leased {
		w.node = ""
	}
	w.revision++
	c.note("roll out %s with the networks %s", w.name, w.networks)
	c.applyWorkload(w)
}

func (c *chaos) editTemplate() {
	w := pick(c, c.workloads[:2]...)
	w.networks = pickOther(c, w.networks, "storage", "backend", "storage,backend", "backend,storage", "extra,storage,backend")
	c.restart(w)
}

func (c *chaos) deletePod() {
	pod := c.anyPod(pick(c, c.workloads...))
	grace := pick[int64](c, 0, 30)
	c.note("delete %s on %s with a grace period of %d s", pod.Name, pod.Spec.NodeName, grace)
	c.must(c.kube.CoreV1().Pods(c.ns).Delete(c.t.Context(), pod.Name, metav1.DeleteOptions{GracePeriodSeconds: &grace}))
}

func (c *chaos) hotPlug() {
	network := pick(c, "extra", "storage", "backend")
	c.toggle(c.anyPod(pick(c, c.workloads...)), network)
}

// toggle adds a network to a running pod, or removes it if the pod has it.
func (c *chaos) toggle(pod *corev1.Pod, network string) {
	before := audit.Requested(pod)
	after := slices.DeleteFunc(slices.Clone(before), func(n string) bool { return n == network })
	if len(after) == len(before) {
		after = append(after, network)
	}
	c.note("change the networks of %s on %s from %s to %s", pod.Name, pod.Spec.NodeName, before, after)
	c.setNetworks(pod.Name, strings.Join(after, ","))
}

// restartAgent replaces an agent's pod, sometimes after SIGKILL. Waiting for the kubelet to restart the
// container instead would take ever longer.
func (c *chaos) restartAgent() {
	r := c.at(pick(c, c.cp.Nodes()...))
	kill := pick(c, false, true)
	c.beginChange()
	c.note("restart the agent on %s (SIGKILL: %t)", r.node.Name, kill)
	if kill {
		r.signalAgent(syscall.SIGKILL)
	}
	r.replaceAgent()
}

// agentOutage changes a workload and a host link while an agent hangs, and then replaces the agent.
func (c *chaos) agentOutage() {
	r := c.at(pick(c, c.cp.Nodes()...))
	c.note("freeze the agent on %s until the end of the step", r.node.Name)
	r.signalAgent(syscall.SIGSTOP)
	c.change()
	c.replaceLink(r.node)
	r.signalAgent(syscall.SIGKILL)
	r.replaceAgent()
	c.awaitPorts(r.node)
}

func (c *chaos) restartOnNode(process string) {
	n := pick(c, c.cp.Nodes()...)
	signal := pick(c, syscall.SIGTERM, syscall.SIGKILL)
	c.beginChange()
	c.note("restart %s on %s (%s)", process, n.Name, signal)
	c.must(n.End(c.t.Context(), process, signal))
	c.must(n.Start(process))
	c.must(n.RuntimeReady(c.t.Context()))
}

// meanwhile looks for duplicates while f runs.
func (c *chaos) meanwhile(what string, f func() error) {
	done := make(chan error, 1)
	go func() { done <- f() }()
	c.await(what, func([]audit.Sandbox) error {
		if len(done) == 0 {
			return errors.New("not done")
		}
		return nil
	})
	c.must(<-done)
}

func (c *chaos) upgrade() {
	c.applyChartCRDs(c.currentChart())
	c.change()
	c.note("upgrade from %.7s", build.PreviousRelease)
	args := []string{"upgrade", "weft", c.currentChart(), "--reset-then-reuse-values", "--set=image.tag=dev", withPolicies}
	c.meanwhile("the upgrade", func() error { return c.helmAndWait(args...) })
	c.wait("the agents", c.rolledOut)
	c.old = false
}

func (c *chaos) moveRange() {
	n := pick(c, c.networks[:3]...)
	n.first = pickOther(c, n.first, 2, 5, 9, 20)
	c.beginChange()
	c.note("start the ranges of %s at host %d", n.Name, n.first)
	c.nad(n.Name, n.config())
}

// changeSpace first switches the host-local network to weft-ipam, and later changes a network_name. New
// pods follow, which get the running pods' addresses unless those are leased in the new space.
func (c *chaos) changeSpace() {
	n := c.network("legacy")
	w := c.workloads[2]
	if n.Leased {
		n = pick(c, c.networks[:2]...)
		w = c.workloads[0]
		n.Space = pickOther(c, n.Space, "", "vlan10", "vlan20")
		c.note("set the network_name of %s to %q", n.Name, n.Space)
	} else {
		for _, node := range c.cp.Nodes() { // as the guide requires
			c.at(node).agentReady()
		}
		n.Leased = true
		c.note("switch %s from host-local to weft-ipam", n.Name)
	}
	c.nad(n.Name, n.config())
	c.restart(w)
}

// recreateNAD deletes a NAD under running pods, and hot-plugs it before it returns.
func (c *chaos) recreateNAD() {
	n := c.network("extra")
	pod := c.anyPod(pick(c, c.workloads...))
	c.note("delete the NAD %s", n.Name)
	c.deleteNAD(n.Name)
	c.toggle(pod, n.Name)
	if !slices.Contains(audit.Requested(pod), n.Name) {
		n.BrokenOn = []string{pod.Spec.NodeName}
	}
	c.audit()
	c.note("create the NAD %s", n.Name)
	n.BrokenOn = nil
	c.nad(n.Name, n.config())
}

func (c *chaos) addOrDeleteNode() {
	if nodes := c.cp.Nodes(); len(nodes) > 2 {
		c.deleteNode(pick(c, nodes[1:]...))
	} else {
		c.addNode()
	}
}

// addNode adds a node while pods are pending, as an autoscaler does. Without the startup taint, they
// start before the agent and must be attached afterwards.
func (c *chaos) addNode() {
	var taints []corev1.Taint
	if pick(c, false, true) {
		taints = append(taints, corev1.Taint{Key: startupTaint, Effect: corev1.TaintEffectNoSchedule})
	}
	full := c.cp.Nodes()
	c.cordon(full, true)
	c.restart(c.workloads[0])
	c.note("add a node (startup taint: %t)", len(taints) > 0)
	n := c.startNode(taints...)
	c.await("a pod on "+n.Name, func(all []audit.Sandbox) error {
		if !slices.ContainsFunc(all, func(s audit.Sandbox) bool { return s.Node == n.Name }) {
			return errors.New("it has no sandbox")
		}
		return nil
	})
	c.cordon(full, false)
	c.at(n).agentReady()
}

func (c *chaos) cordon(nodes []*lab.Node, on bool) {
	for _, n := range nodes {
		_, err := c.kube.CoreV1().Nodes().Patch(c.t.Context(), n.Name, types.MergePatchType,
			fmt.Appendf(nil, `{"spec":{"unschedulable":%t}}`, on), metav1.PatchOptions{})
		c.must(err)
	}
}

// deleteNode powers a node off. Either the administrator or the operator releases its addresses.
func (c *chaos) deleteNode(n *lab.Node) {
	release := pick(c, false, true)
	c.note("power off and delete %s (release-node: %t)", n.Name, release)
	c.must(n.Remove(c.t.Context()))
	if !release {
		return
	}
	cmd := exec.CommandContext(c.t.Context(), lab.Program(c.t, "weft"), "ipam", "release-node", n.Name, "--yes", "--kubeconfig", c.cp.Kubeconfig)
	if out, err := cmd.CombinedOutput(); err != nil {
		c.t.Fatalf("weft ipam release-node: %v: %s", err, out)
	}
}

func (c *chaos) recreateHostLink() {
	n := pick(c, c.cp.Nodes()...)
	c.beginChange()
	c.replaceLink(n)
	c.awaitPorts(n)
}

// replaceLink replaces a host link under running pods, as a network manager does.
func (c *chaos) replaceLink(n *lab.Node) {
	links := []struct {
		what, script string
		bridge       bool
	}{
		{"recreate the bridge", "ip link delete chaos0; " + createBridge, true},
		{"delete the bridge's veths", "for l in $(ls /sys/class/net/chaos0/brif | grep ^veth); do ip link delete $l || true; done", true},
		{"recreate the macvlan master", "ip link delete chaos1", false},
	}
	l := pick(c, links...)
	c.note("%s on %s", l.what, n.Name)
	c.disturbedJob = c.jobName()
	c.at(n).shell(l.script)
	if !l.bridge {
		c.createMaster(n)
	}
	for _, network := range c.networks {
		if network.bridge == l.bridge {
			c.traffic.Forget(n.Name, network.Name)
		}
	}
}

// awaitPorts waits until all veths are on a bridge, which a pod's namespace does not show.
func (c *chaos) awaitPorts(n *lab.Node) {
	c.await("all veths to be on a bridge", func([]audit.Sandbox) error {
		if loose := c.at(n).shell("ip -oneline link show nomaster | grep ' veth' || true"); loose != "" {
			return errors.New(loose)
		}
		return nil
	})
}

// removeMaster leaves a node without its macvlan master for one audit.
func (c *chaos) removeMaster() {
	n := pick(c, c.cp.Nodes()...)
	setBroken := func(nodes ...string) {
		for _, network := range c.networks {
			if !network.bridge {
				network.BrokenOn = nodes
			}
		}
	}
	c.note("delete the macvlan master on %s", n.Name)
	c.at(n).shell("ip link delete chaos1")
	setBroken(n.Name)
	c.audit()
	c.note("create the macvlan master on %s", n.Name)
	c.createMaster(n)
	setBroken()
}
