// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package doctor

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/weftnet/weft/internal/cli/doctor/doctortest"
)

func TestCiliumOnANodeWithABridge(t *testing.T) {
	const (
		replaces = `kube-proxy-replacement: "true"`
		onBridge = `"bridges": {"br1": true}, "addresses": {"br1": ["192.0.2.10"]}`
	)
	node := strings.Replace(doctortest.ReadyNode, "status: {", "status: {addresses: [{type: InternalIP, address: 192.0.2.10}], ", 1)

	for name, c := range map[string]struct {
		settings, report string
		want             []string
		unknown          bool
	}{
		"the address is on a bridge": {settings: replaces, report: onBridge, want: []string{"warn cilium: the node's address: br1 on n1"}},
		"the bridge is listed":       {settings: replaces + ", devices: br1", report: onBridge},
		"kube-proxy runs":            {settings: `kube-proxy-replacement: "false"`, report: onBridge},
		"another address":            {settings: replaces, report: `"bridges": {"br1": true}, "addresses": {"br1": ["10.0.0.1"], "eth0": ["192.0.2.10"]}`},
		"the links are unknown":      {settings: replaces, unknown: true},
	} {
		t.Run(name, func(t *testing.T) {
			report, err := Cluster(t.Context(), doctortest.ServeObjects(t, node, doctortest.AgentPod("", "", c.report),
				"{kind: DaemonSet, metadata: {name: cilium, namespace: kube-system}}",
				"{kind: ConfigMap, metadata: {name: cilium-config, namespace: kube-system}, data: {"+c.settings+"}}"))
			if err != nil {
				t.Fatal(err)
			}
			doctortest.Expect(t, report, c.want...)
			if strings.Contains(fmt.Sprint(report.Unseen), "whether Cilium detects") != c.unknown {
				t.Errorf("not checked: %q, want Cilium's link among them: %t", report.Unseen, c.unknown)
			}
		})
	}
}

func TestCalicoWouldAdoptABridge(t *testing.T) {
	const (
		calico = `{kind: DaemonSet, metadata: {name: calico-node}, status: {currentNumberScheduled: 2}, spec: {template: {spec: {containers: [
  {envFrom: [{configMapRef: {name: kubernetes-services-endpoint}}], env: [{name: IP, value: autodetect}]}]}}}}`
		nad = `{kind: NetworkAttachmentDefinition, apiVersion: k8s.cni.cncf.io/v1, metadata: {name: local, namespace: shop, annotations: {}}, spec: {config:
  '{"cniVersion":"1.0.0","type":"bridge","bridge":"mynet0","isGateway":true,"ipam":{"type":"host-local","subnet":"10.10.0.0/16"}}'}}`
	)
	variable := func(fields string) []string { return []string{"env: [", "env: [{name: " + fields + "}, "} }
	ipv6 := []string{"10.10.0.0/16", "fd00::/64"}

	for name, c := range map[string]struct {
		edits []string
		warns bool
	}{
		"defaults":                  {nil, true},
		"the operator's default":    {variable("IP_AUTODETECTION_METHOD, value: first-found"), true},
		"a pinned address":          {variable("IP_AUTODETECTION_METHOD, value: kubernetes-internal-ip"), false},
		"a method from a key":       {variable("IP_AUTODETECTION_METHOD, valueFrom: {}"), false},
		"policies only":             {variable("CALICO_NETWORKING_BACKEND, value: none"), false},
		"an unknown ConfigMap":      {[]string{"kubernetes-services-endpoint", "settings"}, false},
		"Canal":                     {[]string{"calico-node", "canal"}, false},
		"one node":                  {[]string{"Scheduled: 2", "Scheduled: 1"}, false},
		"a name that Calico skips":  {[]string{"mynet0", "br-local"}, false},
		"no gateway":                {[]string{`"isGateway":true,`, ""}, false},
		"only IPv6":                 {ipv6, false},
		"IPv6 that Calico also has": {slices.Concat(ipv6, variable("IP6, value: autodetect")), true},
		"a host link":               {[]string{"mynet0", "cni0", "{}", "{weftnet.github.io/host-link: br1}"}, true},
		"suppressed":                {[]string{"{}", "{weftnet.github.io/ignore-rules: gateway-bridge-with-uplink}"}, false},
	} {
		t.Run(name, func(t *testing.T) {
			edit := strings.NewReplacer(c.edits...).Replace
			agent := doctortest.AgentPod("", "", `"links": {"br1": "br1"}`)
			report, err := Cluster(t.Context(), doctortest.ServeObjects(t, doctortest.ReadyNode, agent, edit(calico), edit(nad)))
			if err != nil {
				t.Fatal(err)
			}
			warns := slices.ContainsFunc(report.Checks, func(c Check) bool { return c.Result == ResultWarn && strings.Contains(c.Text, "Calico can take") })
			if warns != c.warns {
				t.Errorf("got %+v, want a warning about Calico: %t", report.Checks, c.warns)
			}
		})
	}
}
