// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package enforce_test

import (
	"context"
	"net/http"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"github.com/weftnet/weft/internal/agent/enforce"
	"github.com/weftnet/weft/internal/cni/netconf"
	"github.com/weftnet/weft/internal/cni/plan"
	"github.com/weftnet/weft/internal/cni/record"
	"github.com/weftnet/weft/internal/eventually"
	"github.com/weftnet/weft/internal/host/filter"
	"github.com/weftnet/weft/internal/host/journal"
	"github.com/weftnet/weft/internal/kube/kubetest"
)

func TestLinksOnThePolicysNetworkAreFiltered(t *testing.T) {
	const lan, other = "default/lan", "default/other"
	claim := func(link, network string) []enforce.ClaimedLink {
		return []enforce.ClaimedLink{{Name: link, Network: network}}
	}
	byOVN := func(a *plan.Attachment) { a.Conf.Plugins = []netconf.Plugin{{Type: "ovn-k8s-cni-overlay"}} }

	for name, c := range map[string]struct {
		attachments []attachment
		claimed     []enforce.ClaimedLink
		want        []string
	}{
		"one of two networks": {
			attachments: []attachment{attached(other, "net1"), attached(lan, "net2")},
			want:        []string{"net2"},
		},
		"one network twice": {
			attachments: []attachment{attached(lan, "net1"), attached(lan, "net2")},
			want:        []string{"net1", "net2"},
		},
		"a network of that name in another namespace": {
			attachments: []attachment{attached("elsewhere/lan", "net1")},
		},
		"before the plugin runs": {
			attachments: []attachment{planned(lan, "net1")},
			want:        []string{"net1"},
		},
		"a detached network": {
			attachments: []attachment{attached(lan, "net1").detached()},
		},
		"a network that enforces policies itself": {
			attachments: []attachment{attached(lan, "net1").with(byOVN)},
		},
		"a link that the plugin added": {
			attachments: []attachment{planned(lan, "net1").done("macvlan", "net1", "net2")},
			want:        []string{"net1", "net2"},
		},
		"another network's link in the result": {
			attachments: []attachment{planned(lan, "net1").done("macvlan", "eth0", "net1")},
			want:        []string{"net1"},
		},
		"a name that the network still has during a hot-plug": {
			attachments: []attachment{planned(other, "net1"), attached(lan, "net1")},
			want:        []string{"net1"},
		},
		"a name that the network does not have yet during a hot-plug": {
			attachments: []attachment{planned(lan, "net1"), attached(other, "net1")},
		},
		"a name that the network has taken over": {
			attachments: []attachment{planned(lan, "net1"), attached(other, "net1").detached()},
			want:        []string{"net1"},
		},
		"a claimed link": {
			claimed: claim("net2", lan),
			want:    []string{"net2"},
		},
		"a claimed link that another network attaches": {
			attachments: []attachment{attached(other, "net1")},
			claimed:     claim("net1", lan),
			want:        []string{"net1"},
		},
	} {
		t.Run(name, func(t *testing.T) {
			p := newNode(t).newPod("a")
			p.claimed = c.claimed
			p.record(record.Body{}, c.attachments...)
			p.putPolicy("deny", "lan", denyAll)

			require.NoError(t, p.start().Ensure(t.Context(), p.key()))

			assert.Equal(t, c.want, p.filtered())
		})
	}
}

func TestFilterFollowsTheLabelsAndThePolicy(t *testing.T) {
	p := newNode(t).newPod("a")
	p.record(record.Body{}, attached("default/lan", "net1"))
	p.putPolicy("deny", "lan", denyAll+", podSelector: {matchLabels: {app: db}}")
	a := p.start()
	require.NoError(t, a.Ensure(t.Context(), p.key()))
	assert.Empty(t, p.filtered(), "before the pod has the label")

	p.change(func(pod *corev1.Pod) { pod.Labels["app"] = "db" })
	p.awaitFiltered("net1")

	p.deletePolicy("deny")
	p.awaitFiltered()
	assert.Empty(t, a.Faults())
}

func TestSandboxThatHasEndedGetsNoFilter(t *testing.T) {
	for name, end := range map[string]func(*journal.Record) error{
		"its DEL has begun": func(rec *journal.Record) error { return rec.Append(record.UndoPhase(true)) },
		"it is from an earlier boot": func(rec *journal.Record) error {
			intent := rec.State().Intents[0]
			intent.Boot = "00000000-0000-0000-0000-000000000001"
			return rec.Begin(intent)
		},
	} {
		t.Run(name, func(t *testing.T) {
			p := newNode(t).newPod("a")
			p.record(record.Body{}, attached("default/lan", "net1"))
			p.journal(func(rec *journal.Record) { require.NoError(t, end(rec)) })
			p.putPolicy("deny", "lan", denyAll)

			require.NoError(t, p.start().Ensure(t.Context(), p.key()))

			assert.Empty(t, p.filtered())
		})
	}
}

// briefly returns a context for an ADD that is expected to wait in vain.
func briefly(t *testing.T) context.Context {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 200*time.Millisecond)
	t.Cleanup(cancel)
	return ctx
}

// The labels of another pod with the same name must not decide the filter.
func TestADDWaitsForItsOwnPod(t *testing.T) {
	p := newNode(t).newPod("a")
	p.record(record.Body{}, attached("default/lan", "net1"))
	p.change(func(pod *corev1.Pod) { pod.UID = "uid-predecessor" })
	a := p.start()

	assert.ErrorContains(t, a.Ensure(briefly(t), p.key()), "the pod is not in its cache")
}

func TestPodKeepsItsFilterUntilANewAgentHasListedThePolicies(t *testing.T) {
	p, first := filteredPod(t)
	first.stop()
	p.server.ResetRequests()
	p.server.Inject(kubetest.Fault{Resource: "multi-networkpolicies", Status: http.StatusForbidden})

	a := p.launch()
	eventually.True(t, "a repeated request for the policies", func() bool { return p.server.Count("list", "multi-networkpolicies") > 1 })

	assert.Error(t, a.Ensure(briefly(t), p.key()), "an ADD must not pass as unselected")
	assert.Equal(t, []string{"net1"}, p.filtered())
}

// Rules without the peers would drop traffic that the policy allows.
func TestFilterWaitsForTheListOfPeers(t *testing.T) {
	p := newNode(t).newPod("a")
	p.record(record.Body{}, attached("default/lan", "net1"))
	a := p.start()
	eventually.True(t, "the watch of the node's pods", func() bool { return p.server.Watches("pods") > 0 })
	p.server.Inject(kubetest.Fault{Resource: "pods", Status: http.StatusForbidden})

	p.putPolicy("deny", "lan", denyAll+", egress: [{to: [{podSelector: {}}]}]")
	eventually.True(t, "an ADD to fail", func() bool { return a.Ensure(briefly(t), p.key()) != nil })
	assert.Empty(t, p.filtered(), "before the peers are listed")

	p.server.Heal()
	p.awaitFiltered("net1")
}

func TestNewAgentRemovesRulesThatAreNoLongerWanted(t *testing.T) {
	for name, meanwhile := range map[string]func(*pod){
		"the policy was deleted":        func(p *pod) { p.deletePolicy("deny") },
		"the last network was detached": func(p *pod) { p.record(record.Body{Plugged: true}) },
	} {
		t.Run(name, func(t *testing.T) {
			p, first := filteredPod(t)
			first.stop()
			require.Equal(t, []string{"net1"}, p.filtered(), "the rules must outlast the agent")
			meanwhile(p)

			p.start()

			p.awaitFiltered()
		})
	}
}

func TestClaimedLinkIsRefusedIfItsPodWouldLackAFilter(t *testing.T) {
	p, a := filteredPod(t)

	assert.NoError(t, a.Admit(t.Context(), p.uid(), p.containerID(), []string{"default/lan"}), "a sandbox with a record")
	assert.NoError(t, a.Admit(t.Context(), p.uid(), "unrecorded", []string{"default/other"}), "a network without a policy")
	assert.ErrorContains(t, a.Admit(t.Context(), p.uid(), "unrecorded", []string{"default/lan"}), "started without weft-cni")
	assert.ErrorContains(t, a.Admit(t.Context(), "uid-unknown", "unrecorded", []string{"default/other"}), "the pod is not in its cache")
}

func TestEachDroppedPacketIsCountedOnce(t *testing.T) {
	p, first := filteredPod(t)
	dropped := func(a agent) uint64 { return a.Dropped()["default/lan"][filter.Egress] }
	before := dropped(first)

	p.filtered()
	assert.Equal(t, before+1, dropped(first), "after one packet")
	assert.Equal(t, before+1, dropped(first), "at the next scrape")

	first.stop()
	p.server.Inject(kubetest.Fault{Resource: "multi-networkpolicies", Status: http.StatusForbidden})
	second := p.launch()
	eventually.True(t, "the record", func() bool { return len(second.Records.Sandboxes()) == 1 })
	assert.Zero(t, dropped(second), "before the second agent knows the filter")

	p.server.Heal()
	eventually.NoError(t, "the policies", second.Err)
	require.NoError(t, second.Ensure(t.Context(), p.key()))
	assert.Zero(t, dropped(second), "the first agent has counted the earlier packets")

	p.filtered()
	assert.EqualValues(t, 1, dropped(second), "after one packet under the second agent")
}
