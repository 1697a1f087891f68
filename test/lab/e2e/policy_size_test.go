// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package e2e_test

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/weftnet/weft/test/lab"
)

// The largest supported filters fit the chart's limit, also when an agent replaces those of its predecessor.
func TestFiltersOfAFullNode(t *testing.T) {
	needs(t, muchTime)
	r := newRig(t)
	r.installChart(withPolicies, "--set=operator.enabled=false")

	r.filterWithinTheLimit(r.cp.Nodes()[0].Name, 110, 15_000)
}

func TestFiltersWithCgroupV2(t *testing.T) {
	needs(t, vmNode)
	r := newRig(t)
	r.installChart(withPolicies, "--set=operator.enabled=false")
	vm := r.withMachine(r.cp.StartMachine(t.Context(), exampleNode, "nf_tables", "nft_ct"))
	has(t, vm.on("cat /sys/fs/cgroup/cgroup.controllers"), "memory")
	r.wait("the VM's agent", r.rolledOut)

	r.filterWithinTheLimit(exampleNode, 6, 5000)
}

const bluePolicy = `{apiVersion: k8s.cni.cncf.io/v1beta1, kind: MultiNetworkPolicy,
  metadata: {name: blue, annotations: {k8s.v1.cni.cncf.io/policy-for: lan}},
  spec: {podSelector: {matchLabels: {filtered: "true"}}, policyTypes: [Ingress, Egress],
    ingress: [{from: [{podSelector: {matchLabels: {team: blue}}}]}], egress: [{to: [{podSelector: {matchLabels: {team: blue}}}]}]}}`

// filterWithinTheLimit runs pods whose policy matches many peers. Two of the peers run, and take turns.
func (r *rig) filterWithinTheLimit(node string, pods, peers int) {
	r.storePeers(peers)
	r.nad("lan", `{"cniVersion":"1.0.0","type":"bridge","bridge":"filtered","capabilities":{"ips":true},"ipam":{"type":"static"}}`)
	start := func(name, address string, labels map[string]string) {
		r.create(name, `[{"name":"lan","ips":["`+address+`/24"]}]`, func(p *corev1.Pod) {
			p.Labels = labels
			p.Spec.NodeName = node
		})
	}
	start("first", "10.13.0.201", map[string]string{"team": "blue"})
	start("second", "10.13.0.202", nil)
	names, addresses := []string{"first", "second"}, []string{}
	for i := range pods {
		names = append(names, fmt.Sprint("filtered", i))
		addresses = append(addresses, fmt.Sprint("10.13.0.", i+1))
		start(names[i+2], addresses[i], map[string]string{"filtered": "true"})
	}
	for _, name := range names {
		r.running(name)
	}
	r.awaitAnswers("second", addresses, pods)

	lab.Apply(r.t, bluePolicy, "--namespace="+r.ns)
	r.awaitAnswers("second", addresses, 0)
	r.awaitAnswers("first", addresses, pods)
	agents := []string{"pods", "--namespace=" + agentNamespace, "--selector=app.kubernetes.io/component=agent", "--field-selector=spec.nodeName=" + node}
	limitAndRestarts := slices.Concat([]string{"get"}, agents,
		[]string{"--output=jsonpath={.items[*].spec.containers[0].resources.limits.memory} {.items[*].status.containerStatuses[0].restartCount}"})
	assert.Equal(r.t, "640Mi 0", r.kubectl(limitAndRestarts...))
	r.step("%d pods have filters of %d peers", pods, peers)

	r.kubectl(slices.Concat([]string{"delete"}, agents)...)
	r.kubectl("label", "pod", "first", "team-")
	r.kubectl("label", "pod", "second", "team=blue")
	r.awaitAnswers("second", addresses, pods)
	r.awaitAnswers("first", addresses, 0)
	r.exec(names[len(names)-1], "sh", "-c", "ping -c1 -W5 10.13.0.202 && ! ping -c1 -W1 10.13.0.201")
	assert.Equal(r.t, "640Mi 0", r.kubectl(limitAndRestarts...))
	r.step("a new agent has replaced every filter")

	for batch := range slices.Chunk(names, 20) {
		r.remove(batch...)
	}
}

// awaitAnswers waits until a number of the addresses answer a pod's ping.
func (r *rig) awaitAnswers(pod string, addresses []string, want int) {
	r.t.Helper()
	script := "for a in " + strings.Join(addresses, " ") + "; do (ping -c1 -W3 $a >/dev/null && echo $a) & done; wait"
	r.wait("the answers to "+pod, func() error {
		if answered := strings.Fields(r.exec(pod, "sh", "-c", script)); len(answered) != want {
			return fmt.Errorf("%v answer, want %d", answered, want)
		}
		return nil
	})
}

// storePeers adds pods of the team blue, whose addresses cannot be merged into ranges.
func (r *rig) storePeers(count int) {
	address := netip.MustParseAddr("10.64.0.0")
	r.storePods(count, func(i int) *corev1.Pod {
		address = address.Next().Next()
		name := fmt.Sprint("peer", i)
		status := fmt.Sprintf(`[{"name":"%s/lan","interface":"net1","ips":["%s"]}]`, r.ns, address)
		return &corev1.Pod{
			Name:        name,
			UID:         types.UID(name),
			Labels:      map[string]string{"team": "blue"},
			Annotations: map[string]string{"k8s.v1.cni.cncf.io/network-status": status},
			Spec:        corev1.PodSpec{NodeName: "elsewhere", Containers: []corev1.Container{{Name: "c", Image: "unused"}}},
			Status:      corev1.PodStatus{Phase: corev1.PodRunning},
		}
	})
}
