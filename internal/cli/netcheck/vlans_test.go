// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package netcheck

import (
	"context"
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/weftnet/weft/internal/kube/kubetest"
	"github.com/weftnet/weft/internal/kube/rest"
)

func TestUnusableVLANIsAWarning(t *testing.T) {
	const (
		nad   = `{kind: NetworkAttachmentDefinition, metadata: {name: iot}, spec: {config: '{"type":"bridge","bridge":"br1","vlan":20,"ipam":{"type":"dhcp"}}'}}`
		agent = `{kind: Pod, spec: {nodeName: %s}, metadata: {name: %[1]s, namespace: kube-system,
  labels: {app.kubernetes.io/name: weft, app.kubernetes.io/component: agent}, annotations: {weftnet.github.io/node-report: '{"bridges":{"br1":true}%s}'}}}`
		status = `{"initContainerStatuses":[{"name":"describe","state":{"terminated":{"message":"{\"mtu\":1500,\"ips\":[\"192.0.2.%d\"]}"}}}],
			"containerStatuses":[{"name":"reply","state":{"running":{}}},{"name":"measure","state":{"terminated":{"message":"[%d]"}}}]}`
		unfiltered = `,"vlans":{"br1":{"nic":true}}`
		lacking    = `,"vlans":{"br1":{"filtering":true}}`
		carrying   = `,"vlans":{"br1":{"filtering":true,"carried":"AAAQ"}}`
	)

	for name, c := range map[string]struct {
		reports            [2]string
		size               int // of the largest probe that arrives
		problems, warnings int
		want               []string
	}{
		"the probes meet on the untagged LAN": {
			reports:  [2]string{unfiltered, unfiltered},
			size:     1500,
			problems: 0,
			warnings: 1,
			want: []string{
				"Warning: network default/iot: on n1, n2, bridge br1 does not filter VLANs", "docs/guides/prepare-nodes.md", "[unusable-vlan]",
			},
		},
		"one uplink lacks the VLAN": {
			reports:  [2]string{carrying, lacking},
			size:     0,
			problems: 1,
			warnings: 1,
			want: []string{
				"Problem: n2 is at fault: its bridge does not pass the network's VLAN", "Warning: network default/iot: on n2, no uplink of bridge br1 carries VLAN 20",
			},
		},
		"unknown VLANs": {
			reports:  [2]string{carrying, ""},
			size:     1500,
			problems: 0,
			warnings: 0,
			want:     []string{"Not checked: whether the bridge of network default/iot carries its VLANs on n2,"},
		},
		"no fault": {
			reports:  [2]string{carrying, carrying},
			size:     1500,
			problems: 0,
			warnings: 0,
			want:     []string{"works between these 2 nodes"},
		},
	} {
		t.Run(name, func(t *testing.T) {
			server, api, o := newCluster(t, "{}")
			server.Apply(nad)
			for i, node := range []string{"n1", "n2"} {
				server.Apply(fmt.Sprintf(agent, node, c.reports[i]))
				defer api.DeletePod(context.WithoutCancel(t.Context()), "kube-system", node)
			}
			server.Inject(kubetest.Fault{Verb: "list", Resource: "events", Times: 1, Before: func() { // the check asks why a pod waits
				pods, _ := api.List(t.Context(), rest.Pods(), "default")
				for i, pod := range pods {
					ops := []rest.Op{{Op: "add", Path: "/status", Value: json.RawMessage(fmt.Sprintf(status, i+1, c.size))}}
					if _, err := api.PatchPod(t.Context(), "default", pod.Meta.Name, "status", ops); err != nil {
						t.Error(err)
					}
				}
			}})

			o.Network = "iot"
			r, err := Run(t.Context(), api, o)
			if err != nil {
				t.Fatal(err)
			}

			var out strings.Builder
			if err := r.WriteTable(&out); err != nil || len(r.Problems) != c.problems || len(r.Warnings) != c.warnings {
				t.Errorf("want %d problems and %d warnings (%v) in:\n%s", c.problems, c.warnings, err, &out)
			}
			for _, want := range c.want {
				if !strings.Contains(out.String(), want) {
					t.Errorf("want %q in:\n%s", want, &out)
				}
			}
		})
	}
}
