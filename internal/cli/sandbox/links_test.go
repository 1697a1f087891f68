// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package sandbox_test

import (
	"fmt"
	"strings"
	"testing"
)

// lanYAML returns the NAD lan.
func lanYAML(annotations, plugins string) string {
	return fmt.Sprintf(`apiVersion: k8s.cni.cncf.io/v1
kind: NetworkAttachmentDefinition
metadata: {name: lan, annotations: {%s}}
spec: {config: '{"cniVersion":"1.0.0","plugins":[%s]}'}
`, annotations, plugins)
}

func TestHostLinksAllowTheNetworksMTU(t *testing.T) {
	needNamespaces(t, false)
	const macvlan = `{"type":"macvlan","ipam":{"type":"host-local","subnet":"10.9.0.0/24"}`
	for nad, want := range map[string]int{
		lanYAML("", macvlan+`,"master":"eth1","mtu":9000}`):                  9000,
		lanYAML("weftnet.github.io/host-link: ens5", macvlan+`,"mtu":9000}`): 9000,
		lanYAML("", macvlan+`},{"type":"tuning","mtu":9000}`):                9000,
		lanYAML("", macvlan+`}`):                                             1500,
	} {
		r := report(t, false, 0, "-f", manifestDir(t, map[string]string{"all.yaml": nad + podYAML("a", "lan") + podYAML("b", "lan")}))
		if len(r.Probes) != 2 || r.Pods[0].Interfaces[1].MTU != want {
			t.Errorf("%sgot %+v, want two probes and the MTU %d", nad, r, want)
		}
	}
}

func TestPacketThatArrivesWithoutARouteIsMarked(t *testing.T) {
	needNamespaces(t, false)
	for name, c := range map[string]struct {
		bits       int
		ipam, next string
		unrouted   bool
	}{
		"one subnet":              {bits: 24},
		"sbr":                     {bits: 24, next: `,{"type":"sbr"}`},
		"two subnets":             {bits: 28, unrouted: true},
		"no subnet":               {bits: 32, unrouted: true},
		"two subnets and a route": {bits: 28, ipam: `,"routes":[{"dst":"192.168.7.0/24"}]`},
	} {
		t.Run(name, func(t *testing.T) {
			text := lanYAML("", `{"type":"macvlan","capabilities":{"ips":true},"ipam":{"type":"static"`+c.ipam+`}}`+c.next)
			const request = `[{"name":"lan","ips":["192.168.7.%d/%d"]}]`
			text += podYAML("p5", fmt.Sprintf(request, 5, c.bits))
			text += podYAML("p50", fmt.Sprintf(request, 50, c.bits))
			r := report(t, false, 0, "-f", manifestDir(t, map[string]string{"all.yaml": text}))
			var table strings.Builder
			must(t, r.WriteTable(&table))
			if len(r.Probes) != 2 || strings.Contains(table.String(), "NO ROUTE") != c.unrouted {
				t.Errorf("want two probes, and NO ROUTE: %t\n%s", c.unrouted, &table)
			}
		})
	}
}
