// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package nodeconfig

import (
	"errors"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/stretchr/testify/assert"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/util/workqueue"

	"github.com/weftnet/weft/api/v2alpha1"
	"github.com/weftnet/weft/internal/operator/cache"
	"github.com/weftnet/weft/internal/operator/nodeconfig/assign"
)

func nodeObject(name string, labels map[string]string) *cache.Node {
	return &cache.Node{Name: name, Labels: labels}
}

func cluster(name, role string, generation int64) *clusterConfig {
	return &clusterConfig{
		Name: name, Generation: generation,
		Spec: v2alpha1.CiliumNetworkDriverClusterConfigSpec{
			NodeSelector: &metav1.LabelSelector{MatchLabels: map[string]string{"role": role}},
			Spec:         &v2alpha1.CiliumNetworkDriverNodeConfigSpec{},
		},
	}
}

// drain empties a queue.
func drain(q queue) []string {
	var all []string
	for q.Len() > 0 {
		k, _ := q.Get()
		q.Done(k)
		all = append(all, k.kind()+" "+k.name)
	}
	return all
}

// TestStore checks that a change queues only the affected keys, and a heartbeat none.
func TestStore(t *testing.T) {
	l := newStore(slog.New(slog.DiscardHandler))
	l.nodeChanged(nil, nodeObject("n1", map[string]string{"role": "x"}))
	l.nodeChanged(nil, nodeObject("n2", map[string]string{"role": "z"}))
	l.clusterConfigChanged(nil, cluster("c", "x", 1))

	q := workqueue.NewTypedRateLimitingQueue(workqueue.NewTypedItemExponentialFailureRateLimiter[key](time.Second, time.Second))
	defer q.ShutDown()
	l.begin(q)
	if d := cmp.Diff(2, len(drain(q))); d != "" {
		t.Errorf("to begin with, nodes (-want +got): %s", d)
	}

	relabel := func(name string, labels map[string]string) {
		l.nodeChanged(nodeObject(name, l.labels[name]), nodeObject(name, labels))
	}
	for _, c := range []struct {
		what string
		do   func()
		want []string
	}{
		{"a heartbeat", func() { relabel("n1", map[string]string{"role": "x"}) }, nil},
		{"a label that no selector uses", func() { relabel("n2", map[string]string{"role": "z", "a": "b"}) }, []string{"node n2"}},
		{"a label that counts", func() { relabel("n2", map[string]string{"role": "x"}) }, []string{"node n2"}},
		{"a status", func() { l.clusterConfigChanged(l.configs["c"], cluster("c", "x", 1)) }, nil},
		{"a spec", func() { l.clusterConfigChanged(l.configs["c"], cluster("c", "x", 2)) }, []string{"node n1", "node n2"}},
		{"a node's configuration", func() { l.nodeConfigChanged(nil, &nodeConfig{Name: "n1"}) }, []string{"node n1"}},
		{"one that goes", func() { l.nodeConfigChanged(l.have["n1"], nil) }, []string{"node n1"}},
		{"a node that goes", func() { l.nodeChanged(nodeObject("n1", nil), nil) }, []string{"node n1"}},
	} {
		c.do()
		if d := cmp.Diff(c.want, drain(q)); d != "" {
			t.Errorf("%s has looked at (-want +got):\n%s", c.what, d)
		}
	}
}

// TestStatus checks the status and that computing it is idempotent.
func TestStatus(t *testing.T) {
	var names []string
	for i := range 2 * maxNodes {
		names = append(names, strings.Repeat("n", i+1))
	}
	c := cluster("c", "x", 7)
	c.Status.Conditions = []metav1.Condition{{Type: "Others", Status: metav1.ConditionTrue}, {Type: v2alpha1.ConditionConflicting, Status: metav1.ConditionTrue}}

	for _, tc := range []struct {
		name  string
		in    assign.Summary
		nodes int
		want  []string
	}{
		{"governing", assign.Summary{State: assign.Governed, Nodes: names}, maxNodes, []string{"Others True", "Accepted True Valid"}},
		{"conflicting", assign.Summary{State: assign.Conflicting, Message: "why"}, 0, []string{
			"Others True", v2alpha1.ConditionConflicting + " True configurationConflict why", "Accepted True Valid",
		}},
		{"wrong", assign.Summary{State: assign.Wrong, Err: errors.New("bad")}, 0, []string{"Others True", "Accepted False Invalid bad"}},
		{"both", assign.Summary{State: assign.Conflicting, Err: errors.New(strings.Repeat("é", maxMessage)), Message: "why"}, 0, []string{
			"Others True", v2alpha1.ConditionConflicting + " True configurationConflict why", "Accepted False Invalid " + strings.Repeat("é", maxMessage/2),
		}},
	} {
		s := statusOf(tc.in, c)
		var got []string
		for _, cond := range s.Conditions {
			got = append(got, strings.TrimSpace(strings.Join([]string{cond.Type, string(cond.Status), cond.Reason, cond.Message}, " ")))
		}
		assert.Empty(t, cmp.Diff(tc.want, got), tc.name)
		assert.Len(t, s.Nodes, tc.nodes, tc.name)
		assert.Equal(t, len(tc.in.Nodes), int(s.NodeCount), tc.name)
		assert.EqualValues(t, 7, s.ObservedGeneration, tc.name)
		again := c.DeepCopy()
		again.Status = s
		assert.Empty(t, cmp.Diff(s, statusOf(tc.in, again)), "%s: the status changed on recomputation", tc.name)
	}
}
