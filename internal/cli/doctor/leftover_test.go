// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package doctor

import (
	"strings"
	"testing"

	"github.com/weftnet/weft/internal/cli/doctor/doctortest"
)

func TestNodeCallsWeftWithoutAnAgent(t *testing.T) {
	const (
		event   = `{kind: Event, metadata: {name: e}, reason: FailedCreatePodSandBox, involvedObject: {uid: u}, message: 'plugin type="multus" failed (add): plugin type="weft-cni" failed (add)'}`
		waiting = `{kind: Pod, metadata: {name: a, uid: u}, spec: {nodeName: n1}, status: {phase: Pending}}`
		started = `{kind: Pod, metadata: {name: a, uid: u}, spec: {nodeName: n1}, status: {phase: Pending, podIP: 10.0.0.2}}`
	)
	for name, c := range map[string]struct{ objects, findings []string }{
		"a waiting pod":  {[]string{event, waiting}, []string{"warn removal: pods cannot start on n1"}},
		"it has started": {[]string{event, started}, nil},
		"it is deleted":  {[]string{event}, nil},
		"another plugin": {[]string{strings.Replace(event, "weft-cni", "bridge", 1), waiting}, nil},
		"the removal misses a node": {
			[]string{strings.Replace(doctortest.AgentPod("", "", ""), "env: []", "command: [withdraw]", 1), strings.Replace(doctortest.ReadyNode, "n1", "n2", 1)},
			[]string{"fault nodes: node n2", "warn removal: does not reach n2"},
		},
		"its node has an agent": {
			[]string{event, waiting, doctortest.AgentPod("", "", ""), strings.Replace(doctortest.ReadyNode, "n1", "n2", 1)},
			[]string{"fault nodes: node n2"},
		},
	} {
		t.Run(name, func(t *testing.T) {
			report, err := Cluster(t.Context(), doctortest.ServeObjects(t, append(c.objects, doctortest.ReadyNode)...))
			if err != nil {
				t.Fatal(err)
			}
			doctortest.Expect(t, report, c.findings...)
		})
	}
}
