// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package get

import (
	"context"
	"io"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/weftnet/weft/internal/agent/debug"
	"github.com/weftnet/weft/internal/kube/kubetest"
	"github.com/weftnet/weft/internal/kube/rest"
)

// objects serves JSON objects by kind.
type objects map[string][]string

func (o objects) Find(_ context.Context, q rest.Query) ([]rest.Object, error) {
	return kubetest.Select(q, o[q.Resource.Kind]...)
}

func (o objects) List(ctx context.Context, resource rest.Resource, namespace string) ([]rest.Object, error) {
	return o.Find(ctx, rest.Query{Resource: resource, Namespace: namespace})
}

func driverObjects() objects {
	return objects{
		"ResourceSlice": {
			`{"metadata":{"name":"s1"},"spec":{"nodeName":"n1","driver":"networkdriver.cilium.io","pool":{"name":"n1/fast"},"devices":[
				{"name":"b","attributes":{"pool":{"string":"fast"},"deviceManager":{"string":"sr-iov"}}},
				{"name":"a","attributes":{"pool":{"string":"fast"},"deviceManager":{"string":"sr-iov"},"numa":{"int":1}}}]}}`,
			`{"metadata":{"name":"s2"},"spec":{"nodeName":"n1","driver":"gpu.example.com","pool":{"name":"n1"},"devices":[{"name":"gpu-0"}]}}`,
		},
		"ResourceClaim": {
			`{"metadata":{"namespace":"web","name":"nic"},"status":{"reservedFor":[{"resource":"pods","name":"p","uid":"u"}],
				"allocation":{"devices":{"results":[{"request":"r","driver":"networkdriver.cilium.io","pool":"n1/fast","device":"b"},
					{"request":"g","driver":"gpu.example.com","pool":"n1","device":"gpu-0"}]}},
				"devices":[{"driver":"networkdriver.cilium.io","pool":"n1/fast","device":"b","conditions":[{"type":"Ready","status":"True"}],"networkData":{"interfaceName":"sriov0"}}]}}`,
			`{"metadata":{"namespace":"web","name":"gpu"},"status":{"allocation":{"devices":{"results":[{"request":"g","driver":"gpu.example.com","pool":"n1","device":"gpu-0"}]}}}}`,
			`{"metadata":{"namespace":"web","name":"waits"}}`,
			`{"metadata":{"namespace":"other","name":"nic"},"status":{"allocation":{"devices":{"results":[{"request":"r","driver":"networkdriver.cilium.io","pool":"n1/fast","device":"a"}]}}}}`,
		},
		"CiliumNetworkDriverNodeConfig": {
			`{"metadata":{"name":"n1","generation":2,"labels":{"app.kubernetes.io/managed-by":"weft-operator"},"annotations":{"networkdriver.cilium.io/cluster-config":"c"}},"spec":{"deviceManagerConfigs":{"sriov":{"enabled":true},"dummy":{"enabled":true,"count":2}},"pools":[{"name":"fast","filter":{}}]},
				"status":{"conditions":[{"type":"Accepted","status":"True","observedGeneration":2},{"type":"Ready","status":"False","observedGeneration":2,"message":"PF ens1f0: is not there"}]}}`,
			`{"metadata":{"name":"n2","generation":1},"spec":{"pools":[{"name":"a/b"}]}}`,
			`{"metadata":{"name":"n3","generation":3},"spec":{},"status":{"conditions":[{"type":"Accepted","status":"True","observedGeneration":2}]}}`,
			`{"metadata":{"name":"n4"},"spec":{"pools":"all"}}`,
		},
	}
}

func table(t *testing.T, v interface{ WriteTable(w io.Writer) error }) string {
	t.Helper()
	var b strings.Builder
	if err := v.WriteTable(&b); err != nil {
		t.Fatal(err)
	}
	var lines []string
	for line := range strings.Lines(b.String()) {
		lines = append(lines, strings.Join(strings.Fields(line), " "))
	}
	return strings.Join(lines, "\n")
}

// Objects of other drivers are omitted.
func TestDriverFromAPIServer(t *testing.T) {
	api := driverObjects()
	devices, err := ListDevices(t.Context(), api, Request{})
	if err != nil {
		t.Fatal(err)
	}
	claims, err := ListClaims(t.Context(), api, Request{Namespace: "web"})
	if err != nil {
		t.Fatal(err)
	}
	configs, err := Configs(t.Context(), api)
	if err != nil {
		t.Fatal(err)
	}

	for what, c := range map[string]struct{ got, want string }{
		"devices": {table(t, devices.Value.(*DeviceList)), `NODE POOL NAME MANAGER CLAIM
n1 fast a sr-iov other/nic
n1 fast b sr-iov web/nic`},
		"claims": {table(t, claims.Value.(*ClaimList)), `NAMESPACE NAME PODS NODE POOL DEVICE READY INTERFACE
web nic p n1 fast b yes sriov0`},
	} {
		if d := cmp.Diff(c.want, c.got); d != "" {
			t.Errorf("%s (-want +got):\n%s", what, d)
		}
	}

	got := map[string]string{}
	for _, c := range configs.Configs {
		got[c.Node] = strings.Join([]string{c.Accepted, c.Ready, strings.Join(c.Managers, ","), c.Cluster, c.Problem}, "|")
	}
	for node, want := range map[string]string{
		"n1": "True|False|sr-iov,dummy|c|PF ens1f0: is not there",
		"n2": "Unknown|Unknown|||spec.pools[0].name",
		"n3": "True|Unknown|||the node's agent has not seen the last change yet",
		"n4": "||||cannot be read",
	} {
		if !strings.HasPrefix(got[node], want) {
			t.Errorf("configuration of %s: %q, want %q…", node, got[node], want)
		}
	}
}

// The agent's data may refer to a deleted pod.
func TestDriverFromAgent(t *testing.T) {
	devices := &NodeDevices{Devices: []debug.Device{
		{Name: "dummy0", Manager: "dummy", Present: true},
		{Name: "dummy1", Manager: "dummy", Uses: []debug.Use{
			{Pool: "trial", Namespace: "web", Claim: "net", Pod: "p"}, {Pool: "trial", Namespace: "web", Claim: "old", PodUID: "u"},
		}},
	}}
	claims := &NodeClaims{Claims: []debug.Claim{
		{Namespace: "web", Name: "net", Pod: "p", Devices: []debug.ClaimDevice{{Pool: "trial", Device: "dummy1", Interface: "net9", VLAN: 7}}, Fault: "one\ntwo"},
	}}
	for what, c := range map[string]struct{ got, want string }{
		"devices": {table(t, devices), `NAME MANAGER PRESENT POOL CLAIM POD
dummy0 dummy yes - - -
dummy1 dummy no trial web/net web/p
dummy1 dummy no trial web/old UID u, which the agent does not know`},
		"claims": {table(t, claims), `NAMESPACE NAME POD POOL DEVICE INTERFACE VLAN PROBLEM
web net web/p trial dummy1 net9 7 one two`},
	} {
		if d := cmp.Diff(c.want, c.got); d != "" {
			t.Errorf("%s (-want +got):\n%s", what, d)
		}
	}
}
