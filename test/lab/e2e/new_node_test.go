// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package e2e_test

import (
	"fmt"
	"testing"

	corev1 "k8s.io/api/core/v1"
)

const startupTaint = "startup-taint.cluster-autoscaler.kubernetes.io/weft"

// withStartupTaint enables the component until the test ends.
func (r *rig) withStartupTaint() {
	r.t.Helper()
	r.t.Cleanup(func() {
		if _, err := r.cp.Kubectl(r.ctx(), "", "delete", "--ignore-not-found", "--filename=../../../deploy/startup-taint/policy.yaml"); err != nil {
			r.t.Error(err)
		}
	})
	r.with("startup-taint")
}

// Pods that are pending when a node joins start there with their networks. Hot-plug is unavailable, so
// only the startup taint can achieve that.
func TestNewNode(t *testing.T) {
	r := newRig(t)
	r.withStartupTaint()
	r.nad("bridge", bridgeConfig)
	r.nad("data", dataConfig)

	avoid := corev1.NodeSelectorRequirement{Key: corev1.LabelHostname, Operator: corev1.NodeSelectorOpNotIn}
	for _, n := range r.cp.Nodes() {
		avoid.Values = append(avoid.Values, n.Name)
	}
	names := []string{"p0", "p1", "p2", "p3", "p4", "p5"}
	for _, name := range names {
		r.create(name, "bridge, data", func(pod *corev1.Pod) {
			terms := []corev1.NodeSelectorTerm{{MatchExpressions: []corev1.NodeSelectorRequirement{avoid}}}
			pod.Spec.NodeName = ""
			pod.Spec.Affinity = &corev1.Affinity{NodeAffinity: &corev1.NodeAffinity{
				RequiredDuringSchedulingIgnoredDuringExecution: &corev1.NodeSelector{NodeSelectorTerms: terms},
			}}
		})
	}
	for _, name := range names {
		r.anyEvent(func(e corev1.Event) bool { return e.Reason == "FailedScheduling" }, name, nil)
	}

	node, err := r.cp.StartNode(t.Context(), corev1.Taint{Key: startupTaint, Effect: corev1.TaintEffectNoSchedule})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := node.Remove(r.ctx()); err != nil {
			t.Error(err)
		}
	})
	r.step("node %s joined", node.Name)
	r.running(names...)

	for i, name := range names {
		pod, peer := r.get(name), r.get(names[(i+1)%len(names)])
		r.hasNetworks(pod, 2)
		for link, subnet := range map[string]string{"net1": "10.55.0.", "net2": "10.56.0."} {
			if err := r.sendTCP(pod, peer, r.address(peer, link, subnet), 10); err != nil {
				t.Errorf("%s, from %s to %s: %v", link, pod.Name, peer.Name, err)
			}
		}
	}
	r.remove(names...)
}

// A pod that started while Weft's conflist was absent is reported, and hot-plug attaches it in place.
func TestPodStartedWithoutWeft(t *testing.T) {
	r := newRig(t)
	r.nad("data", dataConfig)
	r.stopAgent()
	r.shell("rm " + publishedConf)
	r.create("early", "data")
	early := r.running("early")
	r.hasNetworks(early, 0)
	unattached := func(want float64) {
		t.Helper()
		r.wait("weft_unattached_pods", func() error {
			if got, ok := r.metrics()["weft_unattached_pods"]; !ok || got != want {
				return fmt.Errorf("got %v, want %v", got, want)
			}
			return nil
		})
	}
	r.startAgent()
	r.event("early", "started without its networks", "Recreate the pod", "upkeep")
	unattached(1)
	r.step("the pod is reported")

	r.with("upkeep")
	r.hasLinks("early", "net1")
	unattached(0)
	if now := r.address(early, "eth0", "10.244."); now != early.Status.PodIP {
		t.Errorf("eth0 has %s, want %s", now, early.Status.PodIP)
	}
	r.create("later", "data")
	if err := r.sendTCP(r.running("later"), early, r.address(early, "net1", "10.56.0."), 10); err != nil {
		t.Error(err)
	}
	r.remove("early", "later")
}
