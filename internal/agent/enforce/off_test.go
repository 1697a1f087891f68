// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package enforce_test

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"github.com/weftnet/weft/internal/agent/enforce"
	"github.com/weftnet/weft/internal/eventually"
	"github.com/weftnet/weft/internal/facts"
	"github.com/weftnet/weft/internal/host/kernel"
)

// startRemover starts an agent whose policies are off.
func (n *node) startRemover() *enforce.Remover {
	n.t.Helper()
	r := &enforce.Remover{Cluster: n.newCluster(), Ledger: n.ledger}
	assert.Empty(n.t, r.Faults(), "before the first attempt")
	n.run(r.Cluster.Run, r.Run)
	return r
}

func TestFiltersAreRemovedWhilePoliciesAreOff(t *testing.T) {
	p, a := filteredPod(t)
	a.stop()

	r := p.startRemover()

	p.awaitFiltered()
	assert.Empty(t, r.Faults())
}

func TestFilterThatCannotBeRemovedIsReportedWhileItsPodRuns(t *testing.T) {
	p := newNode(t).newPod("a")
	require.NoError(t, os.MkdirAll(string(p.ledger), 0o700))
	for _, name := range []string{"a", "deleted"} {
		entry := map[string]any{
			"pod":   facts.PodRef{Namespace: "default", Name: name, UID: "uid-" + name},
			"netns": kernel.Namespace{Path: "/not/mounted/" + name},
		}
		require.NoError(t, os.WriteFile(filepath.Join(string(p.ledger), name+".json"), encode(entry), 0o600))
	}

	r := p.startRemover()

	p.awaitWarning("the pod keeps its last rules")
	require.Len(t, r.Faults(), 1)
	assert.Equal(t, "a", r.Faults()[0].Pod.Name)

	p.change(func(pod *corev1.Pod) { pod.Status.Phase = corev1.PodSucceeded })
	eventually.True(t, "the fault to end", func() bool { return len(r.Faults()) == 0 })
}

// A stopping agent removes every pod's filter if TurnedOff says so.
func TestTurnedOffOnlyIfTheNextAgentHasNoPolicies(t *testing.T) {
	const on, off, unset = `{name: WEFT_POLICY, value: "true"}`, `{name: WEFT_POLICY, value: "false"}`, `{name: OTHER, value: "true"}`
	for name, c := range map[string]struct {
		ownerKind, pod, template string
		want                     bool
	}{
		"a restart":                    {ownerKind: "DaemonSet", pod: on, template: on},
		"the variable is now false":    {ownerKind: "DaemonSet", pod: on, template: off, want: true},
		"the variable was removed":     {ownerKind: "DaemonSet", pod: on, template: unset, want: true},
		"a file enables the policies":  {ownerKind: "DaemonSet", pod: unset, template: unset},
		"the pod is not a DaemonSet's": {ownerKind: "ReplicaSet", pod: on, template: off},
	} {
		t.Run(name, func(t *testing.T) {
			n := newNode(t)
			n.server.Apply(fmt.Sprintf(`{kind: Pod, spec: {containers: [{env: [%s]}]},
  metadata: {name: agent, ownerReferences: [{kind: %s, name: agents, controller: true}]}}
---
{kind: DaemonSet, metadata: {name: agents}, spec: {template: {spec: {containers: [{env: [%s]}]}}}}`, c.pod, c.ownerKind, c.template))

			got, err := enforce.TurnedOff(t.Context(), n.newCluster().API().JSON(), "default", "agent")

			require.NoError(t, err)
			assert.Equal(t, c.want, got)
		})
	}
}
