// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package netcheck

import (
	"context"
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/weftnet/weft/internal/kube/kubetest"
	"github.com/weftnet/weft/internal/kube/rest"
)

func TestNodesOwnAnswerIsNotTheRouters(t *testing.T) {
	const (
		objects = `{kind: NetworkAttachmentDefinition, metadata: {name: bridged, annotations: {%s}},
  spec: {config: '{"type":"bridge","bridge":"br1","isGateway":true,"ipam":{"type":"dhcp"}}'}}
---
{kind: Pod, spec: {nodeName: n1}, metadata: {name: agent, namespace: kube-system,
  labels: {app.kubernetes.io/name: weft, app.kubernetes.io/component: agent}, annotations: {weftnet.github.io/node-report: '%s'}}}`
		status = `{"initContainerStatuses":[{"name":"describe","state":{"terminated":{"message":
			"{\"mtu\":1500,\"ips\":[\"192.0.2.9\"],\"gateways\":[{\"ip\":\"192.0.2.1\",\"answers\":true}]}"}}}],
			"containerStatuses":[{"name":"reply","state":{"running":{}}},{"name":"measure","state":{"terminated":{"message":"[]"}}}]}`
		uplink = `{"bridges":{"br1":true}}`
	)

	for name, c := range map[string]struct {
		annotations, report string
		first               string // the first progress message
		warnings, answers   int
	}{
		"uplink":         {report: uplink, first: "warning: network default/bridged: its bridge has an uplink on n1", warnings: 1},
		"no report":      {first: "cannot tell whether the bridge has an uplink on n1"},
		"new host-link":  {annotations: "weftnet.github.io/host-link: br2", report: uplink, first: "cannot tell"},
		"local bridge":   {report: `{"bridges":{"br1":false}}`, first: "starting", answers: 1},
		"meant to route": {annotations: "weftnet.github.io/ignore-rules: gateway-bridge-with-uplink", report: uplink, first: "starting", answers: 1},
	} {
		t.Run(name, func(t *testing.T) {
			server, api, o := newCluster(t, "{}")
			server.Apply(fmt.Sprintf(objects, c.annotations, c.report))
			defer api.DeletePod(context.WithoutCancel(t.Context()), "kube-system", "agent")
			server.Inject(kubetest.Fault{Verb: "list", Resource: "events", Times: 1, Before: func() { // the check asks why its pod waits
				pods, _ := api.List(t.Context(), rest.Pods(), "default")
				_, err := api.PatchPod(t.Context(), "default", pods[0].Meta.Name, "status", []rest.Op{{Op: "add", Path: "/status", Value: json.RawMessage(status)}})
				assert.NoError(t, err)
			}})
			var progress strings.Builder
			o.Network = "bridged"
			o.Nodes = []string{"n1"}
			o.Progress = &progress

			r, err := Run(t.Context(), api, o)
			require.NoError(t, err)

			assert.True(t, strings.HasPrefix(progress.String(), "weft: "+c.first), "want %q first in:\n%s", c.first, &progress)
			unchecked := strings.Contains(fmt.Sprint(r.Unseen), "whether a router answers on n1")
			assert.Empty(t, r.Problems)
			assert.Len(t, r.Warnings, c.warnings)
			assert.Len(t, r.answering(), c.answers)
			assert.Equal(t, c.answers == 0, unchecked)
		})
	}
}
