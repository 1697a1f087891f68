// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package netcheck

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/weftnet/weft/internal/cni/plan"
	"github.com/weftnet/weft/internal/kube/kubetest"
)

// holder is a pod with addresses on a network, by default on default/lan.
type holder struct {
	node, ips, network, mac string
	pulling                 bool
}

func (h holder) manifest(name string) string {
	ips, _ := json.Marshal(strings.Fields(h.ips))
	status := "{phase: Running, podIP: 10.244.0.9}"
	if h.pulling {
		status = "{phase: Pending}"
	}
	return fmt.Sprintf(`{kind: Pod, spec: {nodeName: %s}, status: %s, metadata: {name: %s, namespace: shop, annotations: {%s: '[{"name":%q,"ips":%s,"mac":%q}]'}}}`,
		h.node, status, name, plan.StatusAnnotation, cmp.Or(h.network, "default/lan"), ips, h.mac)
}

// requestedBy returns the addresses in a probe pod's annotation, separated by +.
func requestedBy(t *testing.T, c *check, m *member) string {
	t.Helper()
	value := c.podSpec(m).Annotations[plan.NetworksAnnotation]
	if value == "lan@probe0" {
		return "any"
	}
	var requests []struct {
		Name, Interface string
		IPs             []string
		Args            struct{ IPs []string } `json:"cni-args"`
	}
	err := json.Unmarshal([]byte(value), &requests)
	require.NoError(t, err)
	require.Len(t, requests, 1)
	require.Equal(t, "lan", requests[0].Name)
	require.Equal(t, device, requests[0].Interface)
	return strings.Join(slices.Concat(requests[0].IPs, requests[0].Args.IPs), "+")
}

// The lab's TestCheckSparesHostLocalPods starts such probe pods with the real host-local.
func TestProbePodsAvoidUsedAddresses(t *testing.T) {
	hostLocal := func(keys string) string { return `"ipam":{"type":"host-local",` + keys + `}` }
	const (
		macvlan, routed = `"type":"macvlan",`, `"type":"bridge","bridge":"br1","isGateway":true,`
		static          = macvlan + `"ipam":{"type":"static"}`
		forbid          = "weftnet.github.io/forbidden-requests: "
	)
	subnet := hostLocal(`"subnet":"192.0.2.0/24"`)
	small := macvlan + hostLocal(`"subnet":"192.0.2.0/29"`) // .2 to .6
	dualStack := macvlan + hostLocal(`"ranges":[[{"subnet":"192.0.2.0/24"}],[{"subnet":"2001:db8::/64"}]]`)
	chain := `"plugins":[{` + macvlan + subnet + `},{` + macvlan + hostLocal(`"subnet":"198.51.100.0/24"`) + `}]`
	const (
		onLAN, sharedRange = `{"addresses":{"eth1":["192.0.2.3","192.0.2.5"]}}`, "also covers other hosts, such as 192.0.2."
		whereabouts        = macvlan + `"ipam":{"type":"whereabouts","range":"192.0.2.0/24"}`
		mac, usedMAC       = `"mac":"02-00-00-00-00-AB"`, "the MAC address of pod shop/pod-0"
	)
	hub := holder{node: "n1", network: "shop/original", mac: "02:00:00:00:00:ab"}
	leased := []holder{{node: "n1", ips: "192.0.2.120", network: "default/leased"}}
	web := []holder{{node: "n1", ips: "192.0.2.2"}}
	for name, tc := range map[string]struct {
		config, annotations string
		holders             []holder
		nodes, ips          string // flags; both nodes by default
		report              string // of the agent on n2
		listStatus          int    // of the lists of pods in all namespaces

		want, refusal, warning string
	}{
		"a used network":        {config: macvlan + subnet, holders: web, want: "192.0.2.3 192.0.2.4"},
		"an unused network":     {config: macvlan + subnet, want: "any any"},
		"pods in another range": {config: macvlan + subnet, holders: []holder{{node: "n1", ips: "198.51.100.2"}}, want: "any any"},
		"only the pod's node":   {config: macvlan + subnet, holders: web, nodes: "n1", want: "any"},
		"only another node":     {config: macvlan + subnet, holders: web, nodes: "n2", want: "192.0.2.3"},
		"a copy of the NAD on the same node": {
			config: macvlan + subnet, holders: []holder{{node: "n1", ips: "192.0.2.2", network: "shop/copy"}}, nodes: "n1", want: "192.0.2.3",
		},
		"a pod that pulls its image": {
			config: macvlan + subnet, holders: []holder{web[0], {node: "n1", ips: "192.0.2.3", pulling: true}}, want: "192.0.2.4 192.0.2.5",
		},
		"lower addresses come last": {config: small, holders: []holder{{node: "n1", ips: "192.0.2.5"}}, want: "192.0.2.6 192.0.2.2"},
		"not the gateway": {
			config: macvlan + hostLocal(`"subnet":"192.0.2.0/24","gateway":"192.0.2.3"`), holders: web, want: "192.0.2.4 192.0.2.5",
		},
		"dual stack": {
			config: dualStack, holders: []holder{{node: "n1", ips: "192.0.2.2 2001:db8::7"}}, want: "192.0.2.3+2001:db8::8 192.0.2.4+2001:db8::9",
		},
		"two ranges in one set": {
			config:  macvlan + hostLocal(`"ranges":[[{"subnet":"192.0.2.0/24","rangeEnd":"192.0.2.3"},{"subnet":"198.51.100.0/24"}]]`),
			holders: web, want: "192.0.2.3 198.51.100.2",
		},
		"subnet beside ranges": {
			config:  macvlan + hostLocal(`"subnet":"192.0.2.0/24","ranges":[[{"subnet":"198.51.100.0/24"}]]`),
			holders: web, want: "192.0.2.3+198.51.100.2 192.0.2.4+198.51.100.3",
		},
		"a chained plugin":  {config: `"plugins":[{` + macvlan + subnet + `},{"type":"sbr"}]`, holders: web, want: "192.0.2.3 192.0.2.4"},
		"two IPAM plugins":  {config: chain, holders: web, refusal: "several IPAM plugins"},
		"two, but unused":   {config: chain, want: "any any"},
		"a full range":      {config: small, holders: []holder{{node: "n1", ips: "192.0.2.2 192.0.2.3 192.0.2.4 192.0.2.6"}}, refusal: "too full"},
		"ips are forbidden": {config: macvlan + subnet, annotations: forbid + "ips", holders: web, refusal: "forbids requests"},
		"so are cni-args":   {config: macvlan + subnet, annotations: forbid + "cni-args", holders: web, refusal: "forbids requests"},
		"runtime ranges": {
			config: macvlan + `"capabilities":{"ipRanges":true},"ipam":{"type":"host-local"}`, holders: web, want: "any any", warning: "no range",
		},
		"a bridge":        {config: `"type":"bridge",` + subnet, holders: web, want: "192.0.2.3 192.0.2.4"},
		"a routed bridge": {config: routed + subnet, annotations: forbid + "ips", holders: web, want: "any any"},
		"a routed bridge with an uplink": {
			config: routed + subnet, holders: web, report: `{"bridges":{"br1":true}}`, want: "192.0.2.3 192.0.2.4",
		},
		"a tenant":      {config: macvlan + subnet, holders: web, listStatus: http.StatusForbidden, want: "any any", warning: "cannot list"},
		"a failed list": {config: macvlan + subnet, listStatus: http.StatusBadRequest, refusal: "name them with --ip"},

		"a node beside a pod":        {config: macvlan + subnet, holders: web, report: onLAN, want: "192.0.2.4 192.0.2.6", warning: "with --ip"},
		"a node in an unused range":  {config: macvlan + subnet, report: onLAN, want: "192.0.2.6 192.0.2.7", warning: sharedRange},
		"a node, and no requests":    {config: macvlan + subnet, annotations: forbid + "ips", report: onLAN, want: "any any", warning: sharedRange},
		"a node in a chain's range":  {config: chain, report: onLAN, want: "any any", warning: sharedRange},
		"a node in a routed range":   {config: routed + subnet, report: onLAN, want: "any any", warning: "the node address 192.0.2.3"},
		"a node that is the gateway": {config: routed + subnet, report: `{"addresses":{"br1":["192.0.2.1"]}}`, want: "any any"},
		"a node outside the range":   {config: macvlan + hostLocal(`"subnet":"192.0.2.0/24","rangeStart":"192.0.2.200"`), report: onLAN, want: "any any"},
		"a node's IPv6 address":      {config: dualStack, report: `{"addresses":{"eth1":["2001:db8::2"]}}`, want: "2001:db8::3 2001:db8::4"},
		"a pod with a lease":         {config: macvlan + subnet, holders: leased, want: "192.0.2.121 192.0.2.122", warning: sharedRange},

		"whereabouts":                  {config: whereabouts, holders: web, want: "any any"},
		"whereabouts and a node":       {config: whereabouts, report: onLAN, want: "any any", warning: sharedRange},
		"whereabouts and a lease":      {config: whereabouts, holders: leased, want: "any any", warning: sharedRange},
		"whereabouts, a failed list":   {config: whereabouts, listStatus: http.StatusBadRequest, want: "any any", warning: "pods of other networks"},
		"whereabouts that Weft serves": {config: whereabouts, holders: leased, nodes: "n2", report: `{"ipam":["whereabouts"]}`, want: "any"},

		"an unused MAC":           {config: macvlan + mac, holders: web, want: "any any"},
		"a used MAC":              {config: macvlan + mac, holders: []holder{hub}, refusal: usedMAC},
		"a starting pod's MAC":    {config: macvlan + mac, holders: []holder{{node: "n1", mac: hub.mac, pulling: true}}, refusal: usedMAC},
		"a MAC in tuning":         {config: `"plugins":[{"type":"macvlan"},{"type":"tuning",` + mac + `}]`, holders: []holder{hub}, refusal: usedMAC},
		"a MAC in args":           {config: `"type":"bridge","args":{"cni":{` + mac + `}}`, holders: []holder{hub}, refusal: usedMAC},
		"a MAC on a local bridge": {config: routed + mac, holders: []holder{hub}, nodes: "n2", want: "any"},
		"a MAC and a tenant":      {config: macvlan + mac, listStatus: http.StatusForbidden, want: "any any", warning: "cannot list"},

		"--ip beside a node":                {config: macvlan + subnet, report: onLAN, nodes: "n1", ips: "192.0.2.8/24", want: "192.0.2.8/24"},
		"--ip of a node":                    {config: `"master":"eth1",` + static, report: onLAN, nodes: "n1", ips: "192.0.2.3/24", refusal: "address of node n2"},
		"--ip of a node on an unknown link": {config: static, report: onLAN, nodes: "n1", ips: "192.0.2.3/24", want: "192.0.2.3/24", warning: "address of node n2"},
		"--ip":                              {config: macvlan + subnet, holders: web, ips: "192.0.2.8/24 192.0.2.9/24", want: "192.0.2.8/24 192.0.2.9/24"},
		"--ip for one family of two": {
			config: dualStack, holders: []holder{{node: "n1", ips: "192.0.2.2 2001:db8::2"}}, ips: "192.0.2.8/24 192.0.2.9/24",
			want: "192.0.2.8/24+2001:db8::3 192.0.2.9/24+2001:db8::4",
		},
		"--ip in use": {config: static, holders: web, ips: "192.0.2.8/24 192.0.2.2/24", refusal: "192.0.2.2 is the address of pod shop/pod-0"},
		"--ip in use on another network": {
			config: static, holders: []holder{{node: "n1", ips: "192.0.2.2", network: "shop/lab"}}, nodes: "n2", ips: "192.0.2.2/24",
			want: "192.0.2.2/24", warning: "on another network",
		},
		"--ip in use on another node's routed bridge": {config: routed + subnet, holders: web, nodes: "n2", ips: "192.0.2.2/24", want: "192.0.2.2/24"},
		"--ip after a failed list": {
			config: macvlan + subnet, listStatus: http.StatusBadRequest, nodes: "n2", ips: "192.0.2.8/24", want: "192.0.2.8/24", warning: "cannot tell",
		},
	} {
		t.Run(name, func(t *testing.T) {
			server, api, o := newCluster(t, "{}")
			server.Apply(fmt.Sprintf(`{kind: NetworkAttachmentDefinition, metadata: {name: lan, annotations: {%s}}, spec: {config: '{"cniVersion":"1.0.0",%s}'}}`,
				tc.annotations, tc.config))
			server.Apply(`{kind: NetworkAttachmentDefinition, metadata: {name: leased}, spec: {config: '{"type":"macvlan","ipam":{"type":"dhcp"}}'}}`)
			for i, h := range tc.holders {
				pod := fmt.Sprint("pod-", i)
				server.Apply(h.manifest(pod))
				defer api.DeletePod(context.WithoutCancel(t.Context()), "shop", pod)
			}
			server.Apply(`{kind: Pod, spec: {nodeName: n2}, metadata: {name: agent, namespace: kube-system, annotations: {weftnet.github.io/node-report: '` +
				tc.report + `'}, labels: {app.kubernetes.io/name: weft, app.kubernetes.io/component: agent}}}`)
			defer api.DeletePod(context.WithoutCancel(t.Context()), "kube-system", "agent")
			if tc.listStatus != 0 {
				lists := 2 // of the agents, and of all pods
				if strings.Contains(tc.config, mac) {
					lists = 1
				}
				server.Inject(kubetest.Fault{Verb: "list", Resource: "pods", Times: lists, Status: tc.listStatus})
			}
			var progress strings.Builder
			o.Nodes = strings.Fields(cmp.Or(tc.nodes, "n1 n2"))
			o.IPs = strings.Fields(tc.ips)
			o.Progress = &progress
			c := &check{Options: o, api: api}
			err := c.prepare(t.Context())
			if tc.refusal != "" || err != nil {
				if tc.refusal == "" || err == nil || !strings.Contains(err.Error(), tc.refusal) {
					t.Fatalf("got the error %v, want %q", err, tc.refusal)
				}
				return
			}
			var got []string
			for _, m := range c.members {
				got = append(got, requestedBy(t, c, m))
			}
			if strings.Join(got, " ") != tc.want {
				t.Errorf("the probe pods request %q, want %q", got, tc.want)
			}
			if printed := progress.String(); !strings.Contains(printed, tc.warning) || tc.warning == "" && printed != "" {
				t.Errorf("printed %q, want %q", printed, tc.warning)
			}
			if c.risky != (tc.warning != "") {
				t.Errorf("a terminal gets a question: %t, want one after each warning", c.risky)
			}
			r := c.report()
			if warns := strings.Contains(fmt.Sprint(r.Warnings), "host-local"); len(r.Problems) > 0 || warns != (len(c.members[0].chosen) > 0) {
				t.Errorf("got %+v, want no problem, and a warning about host-local if addresses were chosen", r)
			}
		})
	}
}
