// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package doctor

import (
	"testing"

	corev1 "k8s.io/api/core/v1"

	"github.com/weftnet/weft/internal/cli/doctor/doctortest"
	"github.com/weftnet/weft/internal/cli/lint"
)

func TestServicesSelectorsAndIPAMClaimsAreLinted(t *testing.T) {
	const onLAN = `"namespace":"shop","annotations":{"k8s.v1.cni.cncf.io/service-network":"lan"`
	objects := map[string][]string{
		"network-attachment-definitions": {
			`{"metadata":{"namespace":"shop","name":"lan"},"spec":{"config":"{\"cniVersion\":\"1.0.0\",\"type\":\"bridge\",\"ipam\":{\"type\":\"static\"}}"}}`,
		},
		"services": {
			`{"metadata":{"name":"db",` + onLAN + `,"weftnet.github.io/selector":"app=db"}},"spec":{"clusterIP":"10.96.0.9"}}`,
			`{"metadata":{"name":"of-another-controller",` + onLAN + `}},"spec":{"selector":{"app":"db"}}}`,
		},
		"ipamclaims": {
			`{"metadata":{"namespace":"shop","name":"db-0.net1","annotations":{"weftnet.github.io/ips":"10.0.0"}},"spec":{"network":"lan","interface":"net1"}}`,
		},
		"ciliumnetworkdrivernodeconfigs": {`{"metadata":{"name":"n1"},"spec":{}}`},
		"deviceclasses": {
			`{"metadata":{"name":"roce"},"spec":{"selectors":[{"cel":{"expression":"has(device.attributes['networkdriver.cilium.io'].rdma)"}}]}}`,
		},
	}
	d := &ClusterDoctor{Report: NewReport(), api: doctortest.ServeAPI(t, func(plural, _ string) ([]string, error) { return objects[plural], nil }, doctortest.AllowAll)}
	d.nodes = []corev1.Node{{Name: "n1"}}
	d.ListNetworks(t.Context())
	d.lintObjects(t.Context(), lint.Objects{NADs: d.nads})
	doctortest.Expect(t, d.Report, "warn devices: [rdma-presence-test]", "warn ipam: [unusable-ipam-claim]", "warn services: [unverified-service-address]")
}

func TestNodeConfigurationsWithoutDevicesAreWarnings(t *testing.T) {
	config := func(node, ready string) string {
		return `{"metadata":{"name":"` + node + `"},"spec":{},"status":{"conditions":[{"type":"Ready","status":"` + ready + `","message":"PF of ` + node + `"}]}}`
	}
	objects := map[string][]string{
		"nodes":                          {`{"metadata":{"name":"n1"}}`, `{"metadata":{"name":"n2"}}`},
		"ciliumnetworkdrivernodeconfigs": {config("n1", "False"), config("n2", "True"), config("gone", "True")},
	}
	api := doctortest.ServeAPI(t, func(plural, _ string) ([]string, error) { return objects[plural], nil }, doctortest.AllowAll)
	d, err := NewClusterDoctor(t.Context(), api, NewReport())
	if err != nil {
		t.Fatal(err)
	}
	d.lintObjects(t.Context(), lint.Objects{})
	const notReady = "warn devices: is not ready: PF of n1"
	doctortest.Expect(t, d.Report, notReady, "warn devices: the name of no node: gone")
	for node, want := range map[string][]string{"n1": {notReady}, "n2": nil} {
		r := NewReport()
		r.nodeConfig(t.Context(), node, api)
		doctortest.Expect(t, r, want...)
	}
}
