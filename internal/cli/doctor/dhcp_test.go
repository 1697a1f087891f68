// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package doctor

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/weftnet/weft/internal/cli/doctor/doctortest"
)

func TestUnreadyDHCPDaemon(t *testing.T) {
	const nad = `{kind: NetworkAttachmentDefinition, metadata: {name: lan, namespace: default},
  spec: {config: '{"cniVersion":"1.0.0","type":"other","ipam":{"type":"dhcp"}}'}}`
	for name, c := range map[string]struct {
		namespace, ready string
		more, findings   []string
	}{
		"a network needs it": {"kube-system", "False", []string{nad}, []string{"fault plugins: plugin dhcp: its daemon is not ready on n1"}},
		"nothing needs it":   {"kube-system", "False", nil, []string{"warn plugins: plugin dhcp: its daemon is not ready on n1"}},
		"it is ready":        {"kube-system", "True", nil, nil},
		"a tenant's copy":    {"tenant", "False", nil, nil},
	} {
		t.Run(name, func(t *testing.T) {
			daemon := `{kind: Pod, spec: {nodeName: n1, hostNetwork: true}, status: {conditions: [{type: Ready, status: "` + c.ready + `"}]},
  metadata: {name: weft-dhcp-a, namespace: ` + c.namespace + `, labels: {app.kubernetes.io/name: weft, app.kubernetes.io/component: dhcp}}}`
			// This server ignores label selectors, and the first ready pod of a node counts as its agent.
			objects := append([]string{doctortest.ReadyNode, doctortest.AgentPod("", "", ""), daemon}, c.more...)

			report, err := Cluster(t.Context(), doctortest.ServeObjects(t, objects...))

			require.NoError(t, err)
			doctortest.Expect(t, report, c.findings...)
		})
	}
}
