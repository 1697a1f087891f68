// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package doctor

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/weftnet/weft/internal/cli/doctor/doctortest"
)

func TestWorkloadWhosePodsPlacementRefuses(t *testing.T) {
	const (
		denied = `admission webhook "placement.weft-operator.svc" denied the request`
		nad    = `{kind: NetworkAttachmentDefinition, metadata: {name: late, namespace: shop}, spec: {config: '{"cniVersion":"1.0.0","type":"other"}'}}`
	)
	for name, c := range map[string]struct {
		message, wanted, has string
		more, findings       []string
	}{
		"the NAD is missing": {denied, "2", "0", nil, []string{
			"fault pods: ReplicaSet shop/web-1 of Deployment web: gets no new pod, because placement does not find the NetworkAttachmentDefinition shop/late",
		}},
		"the controller has not tried again": {denied, "2", "1", []string{nad}, []string{"warn pods: has 1 of 2 pods, and placement has refused some"}},
		"the event is outdated":              {denied, "2", "2", []string{nad}, nil},
		"the template was replaced":          {denied, "0", "0", nil, nil},
		"a quota refuses the pods":           {"exceeded quota", "2", "0", nil, nil},
	} {
		t.Run(name, func(t *testing.T) {
			event := `{kind: Event, metadata: {name: e, namespace: shop}, reason: FailedCreate, message: '` + c.message + `',
				involvedObject: {kind: ReplicaSet, name: web-1}}`
			workload := `{kind: ReplicaSet, metadata: {name: web-1, namespace: shop, ownerReferences: [{kind: Deployment, name: web, controller: true}]},
				spec: {replicas: ` + c.wanted + `, template: {metadata: {annotations: {k8s.v1.cni.cncf.io/networks: late}}}}, status: {replicas: ` + c.has + `}}`
			objects := append([]string{doctortest.ReadyNode, doctortest.AgentPod("", "", ""), event, workload}, c.more...)

			report, err := Cluster(t.Context(), doctortest.ServeObjects(t, objects...))

			require.NoError(t, err)
			doctortest.Expect(t, report, c.findings...)
		})
	}
}
