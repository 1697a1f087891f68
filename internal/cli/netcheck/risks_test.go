// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package netcheck

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/weftnet/weft/internal/cli"
	"github.com/weftnet/weft/internal/kube/kubetest"
	"github.com/weftnet/weft/internal/kube/rest"
)

func TestRisksNeedConsentOnlyOnATerminal(t *testing.T) {
	const (
		gateway = `"type":"bridge","bridge":"mynet0","isGateway":true,"ipam":{"type":"host-local","subnet":"10.10.0.0/16"}`
		calico  = `{kind: DaemonSet, metadata: {name: calico-node}, status: {currentNumberScheduled: 2},
  spec: {template: {spec: {containers: [{env: [{name: IP, value: autodetect}]}]}}}}`
		routedIPVLAN = `{kind: NetworkAttachmentDefinition, metadata: {name: l3, namespace: shop}, spec: {config: '{"type":"ipvlan","master":"eth1","mode":"l3"}'}}`
	)

	for name, tc := range map[string]struct {
		config, annotations, report, other string
		tenant                             bool
		risk, refusal                      string
	}{
		"macvlan":              {config: `"type":"macvlan"`},
		"passthru":             {config: `"type":"macvlan","mode":"passthru"`, risk: "all frames"},
		"a NIC":                {config: `"type":"host-device","device":"eth1"`, risk: "takes the NAD's devices"},
		"an allocated VF":      {config: `"type":"sriov"`, annotations: "k8s.v1.cni.cncf.io/resourceName: example.com/vf"},
		"a bond of NICs":       {config: `"type":"bond"`, risk: "takes the NAD's devices"},
		"a bond in the pod":    {config: `"type":"bond","linksInContainer":true`},
		"a VLAN":               {config: `"type":"vlan","master":"eth1","vlanId":20`, risk: "the VLAN's frames"},
		"another ipvlan mode":  {config: `"type":"ipvlan","master":"eth1"`, other: routedIPVLAN, risk: "network shop/l3"},
		"on another master":    {config: `"type":"ipvlan","master":"eth2"`, other: routedIPVLAN},
		"a DHCP client ID":     {config: `"type":"macvlan","ipam":{"type":"dhcp","provide":[{"option":"dhcp-client-identifier","value":"a"}]}`, risk: "lease"},
		"a gateway":            {config: gateway},
		"forceAddress":         {config: gateway + `,"forceAddress":true`, risk: "replaces the addresses"},
		"the router's address": {config: gateway, report: `"bridges":{"mynet0":true}`, risk: "has an uplink"},
		"Calico":               {config: gateway, other: calico, refusal: "suppress the rule gateway-bridge-with-uplink"},
		"Calico has seen it":   {config: gateway, other: calico, report: `"addresses":{"mynet0":["10.10.0.1"]}`},
		"but not its VLAN":     {config: gateway + `,"vlan":20`, other: calico, report: `"addresses":{"mynet0":["10.9.0.1"]}`, refusal: "Calico"},
		"Calico is unknown":    {config: gateway, tenant: true, risk: "whether the cluster runs Calico"},
	} {
		t.Run(name, func(t *testing.T) {
			server, api, o := newCluster(t, "{}")
			server.Apply(fmt.Sprintf(`{kind: NetworkAttachmentDefinition, metadata: {name: lan, annotations: {%s}}, spec: {config: '{"cniVersion":"1.0.0",%s}'}}
---
{kind: Pod, spec: {nodeName: n1}, metadata: {name: agent, namespace: kube-system, annotations: {weftnet.github.io/node-report: '{%s}'},
  labels: {app.kubernetes.io/name: weft, app.kubernetes.io/component: agent}}}`, tc.annotations, tc.config, tc.report))
			defer api.DeletePod(context.WithoutCancel(t.Context()), "kube-system", "agent")
			if tc.other != "" {
				server.Apply(tc.other)
			}
			if tc.tenant {
				server.Inject(kubetest.Fault{Verb: "list", Resource: "daemonsets", Status: http.StatusForbidden})
			}
			server.Inject(kubetest.Fault{Verb: "create", Resource: "pods", Status: http.StatusForbidden}) // ends the check
			o.Nodes = []string{"n1"}

			for answer, confirm := range map[string]func(context.Context) bool{
				"none": nil, "yes": func(context.Context) bool { return true }, "no": func(context.Context) bool { return false },
			} {
				var progress strings.Builder
				o.Progress = &progress
				o.Confirm = confirm
				_, err := Run(t.Context(), api, o)
				started := rest.Code(err) == http.StatusForbidden
				if want := tc.refusal == "" && (tc.risk == "" || answer != "no"); started != want || !strings.Contains(progress.String(), tc.risk) {
					t.Errorf("with the answer %s, got %v after %q; want a probe pod: %t, and the warning %q", answer, err, &progress, want, tc.risk)
				}
				if _, refused := errors.AsType[*cli.UsageError](err); refused != (tc.refusal != "") || !strings.Contains(fmt.Sprint(err), tc.refusal) {
					t.Errorf("got %v, want the refusal %q", err, tc.refusal)
				}
			}
		})
	}
}
