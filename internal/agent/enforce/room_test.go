// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package enforce_test

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/weftnet/weft/internal/agent/enforce"
	"github.com/weftnet/weft/internal/cni/plan"
	"github.com/weftnet/weft/internal/cni/record"
	"github.com/weftnet/weft/internal/eventually"
	"github.com/weftnet/weft/internal/host/kernel/kerneltest"
	"github.com/weftnet/weft/internal/podspec"
	"github.com/weftnet/weft/internal/policy"
)

const (
	// smallMemory gives a pod 1 MiB, and a namespace 8.
	smallMemory = 16 << 20
	// podsThatFit is the number of filters of putLargePolicy that fit a namespace's half of smallMemory.
	podsThatFit = 10
)

// putLargePolicy lets the pods of a namespace send to 4,000 subnets, which include those of their links, and to
// port 53 anywhere. The filter of one link takes about 0.75 MiB.
func (n *node) putLargePolicy(namespace string) {
	var holes []string
	for i := range 4000 {
		holes = append(holes, fmt.Sprintf("10.%d.%d.0/25", 100+i/256, i%256))
	}
	n.server.Apply(fmt.Sprintf(`{kind: MultiNetworkPolicy, metadata: {namespace: %s, name: large, annotations: {k8s.v1.cni.cncf.io/policy-for: default/lan}},
  spec: {policyTypes: [Egress], egress: [{to: [{ipBlock: {cidr: 10.0.0.0/8, except: [%s]}}]}, {ports: [{protocol: UDP, port: 53}]}]}}`,
		namespace, strings.Join(holes, ",")))
}

// runPods adds running pods on the network lan, from the oldest to the newest.
func (n *node) runPods(count int) (all []*pod) {
	for i := range count {
		p := n.newPod(fmt.Sprintf("p%02d", i))
		p.record(record.Body{}, attached("default/lan", "net1"))
		all = append(all, p)
	}
	return all
}

// sends reports whether the kernel lets a packet out of net1. The address need not be on the link.
func (p *pod) sends(to string) bool {
	p.t.Helper()
	conn, err := p.netns.ListenUDP(p.t.Context(), "net1", netip.MustParseAddrPort("0.0.0.0:0"))
	require.NoError(p.t, err)
	defer conn.Close()
	_, err = conn.WriteToUDPAddrPort([]byte("x"), netip.MustParseAddrPort(to))
	return err == nil
}

const (
	byLargeRule = "10.9.1.254:9"
	bySmallRule = "192.0.2.1:53"
	byNoRule    = "192.0.2.1:9"
)

func (p *pod) awaitRules(large bool) {
	p.t.Helper()
	eventually.True(p.t, fmt.Sprintf("pod %s is isolated, with its large rule: %t", p.object.Name, large), func() bool {
		return p.sends(byLargeRule) == large && p.sends(bySmallRule) && !p.sends(byNoRule)
	})
}

func faultyPods(a agent) (names []string) {
	for _, f := range a.Faults() {
		names = append(names, f.Pod.Name)
	}
	return names
}

func fullNode(t *testing.T) (*node, []*pod) {
	t.Helper()
	n := newNode(t)
	n.memory = smallMemory
	n.putLargePolicy("default")
	return n, n.runPods(podsThatFit)
}

func TestNewestPodLosesItsLargeRuleUntilThereIsRoom(t *testing.T) {
	n, older := fullNode(t)
	newest := n.newPod("newest")
	newest.record(record.Body{}, attached("default/lan", "net1"))

	a := n.start()
	for range 2 { // a restart picks the same pod
		a.stop()
		a = n.start()
		eventually.True(t, "the fault", func() bool { return len(a.Faults()) > 0 })

		newest.awaitRules(false)
		for _, p := range older {
			p.awaitRules(true)
		}
		require.Equal(t, []string{"newest"}, faultyPods(a))
		assert.True(t, a.Faults()[0].Cut())
	}
	eventually.True(t, "an event that names the limit", func() bool {
		return strings.Contains(fmt.Sprint(n.server.Events("default")), "of the 8 MiB for the filters of one namespace on a node")
	})

	older[0].record(record.Body{Plugged: true}, attached("default/lan", "net1").detached())
	newest.awaitRules(true)
}

func TestOnlyTheFullNamespaceIsRefused(t *testing.T) {
	n, running := fullNode(t)
	n.putLargePolicy("other")
	a := n.start()
	running[podsThatFit-1].awaitRules(true)
	late, tenant := n.newPod("late"), n.newPodIn("other", "tenant")
	late.begin(record.Body{}, planned("default/lan", "net1"))
	tenant.begin(record.Body{}, planned("default/lan", "net1"))

	assert.ErrorIs(t, a.Ensure(t.Context(), late.key()), policy.ErrNoRoom)
	require.NoError(t, a.Ensure(t.Context(), tenant.key()))

	tenant.awaitRules(true)
	assert.Empty(t, a.Faults())
}

func TestHotPlugTakesNoRoomFromNewerPods(t *testing.T) {
	n := newNode(t)
	n.memory = smallMemory
	n.putLargePolicy("default")
	oldest := n.newPod("oldest")
	oldest.record(record.Body{})
	running := n.runPods(podsThatFit)
	a := n.start()
	running[podsThatFit-1].awaitRules(true)

	oldest.plug(planned("default/lan", "net1"))

	assert.ErrorIs(t, a.Ensure(t.Context(), oldest.key()), policy.ErrNoRoom)
	n.settle()
	running[podsThatFit-1].awaitRules(true)
}

// A VM's filter is in two tables, so it passes a limit that the same filter of a pod does not.
func TestFilterOfAVMCountsTwice(t *testing.T) {
	n := newNode(t)
	n.memory = smallMemory
	n.putLargePolicy("default")
	vm := n.newPod("vm")
	vm.change(func(p *corev1.Pod) { p.Labels["kubevirt.io"] = "virt-launcher" })
	vm.record(record.Body{}, attached("default/lan", "net1"))

	err := n.start().Ensure(t.Context(), vm.key())

	if !kerneltest.InMachine() && strings.Contains(fmt.Sprint(err), "nf_conntrack_bridge") {
		t.Skip("this kernel lacks a feature: ", err)
	}
	assert.ErrorContains(t, err, "of the 1 MiB for the filters of one pod")
	vm.awaitRules(false)
}

func TestTooManyLabelsFreeNoPodFromAPolicy(t *testing.T) {
	p := newNode(t).newPod("a")
	p.change(func(pod *corev1.Pod) { addLabels(pod, 1000) })
	p.record(record.Body{}, attached("default/lan", "net1"))
	p.putPolicy("open", "lan", "podSelector: {matchLabels: {app: a}}, policyTypes: [Egress], egress: [{}]")

	err := p.start().Ensure(t.Context(), p.key())

	assert.ErrorIs(t, err, podspec.ErrOversized)
	assert.ErrorAs(t, err, new(enforce.Fault))
	assert.Equal(t, []string{"net1"}, p.filtered())
}

func addLabels(p *corev1.Pod, count int) {
	for i := range count {
		p.Labels[fmt.Sprint("label-", i)] = "x"
	}
}

func TestOverlappingSelectorsShareOneWatch(t *testing.T) {
	const selectors, peers = 30, 25
	p := newNode(t).newPod("a")
	p.record(record.Body{}, attached("default/lan", "net1"))
	for i := range 40 { // more than get a watch each
		p.server.Apply(fmt.Sprintf(`{kind: Namespace, metadata: {name: team%d, namespace: ""}}`, i))
	}
	for i := range peers {
		peer := p.object.DeepCopy()
		peer.Namespace, peer.Name, peer.UID, peer.Spec.NodeName = "team0", fmt.Sprint("peer", i), types.UID(fmt.Sprint("peer", i)), "n2"
		peer.Annotations = map[string]string{plan.StatusAnnotation: fmt.Sprintf(`[{"name": "default/lan", "ips": ["10.9.1.%d"]}]`, 254-i)}
		addLabels(peer, 800)
		p.server.PutObject(peer)
	}
	var to []string
	for i := range selectors {
		to = append(to, fmt.Sprintf("{namespaceSelector: {}, podSelector: {matchLabels: {label-%d: x}}}", i))
	}
	p.putPolicy("many", "lan", "policyTypes: [Egress], egress: [{to: ["+strings.Join(to, ",")+"]}]")

	a := p.start()

	eventually.NoError(t, "the filter", func() error { return a.Ensure(t.Context(), p.key()) })
	assert.True(t, p.sends("10.9.1.254:9"))
	assert.False(t, p.sends(byNoRule))
	eventually.True(t, "the watches of the node's pods and of all pods remain", func() bool { return p.server.Watches("pods") == 2 })
}
