// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package lint_test

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/weftnet/weft/internal/cli/input"
	"github.com/weftnet/weft/internal/cli/lint"
	"github.com/weftnet/weft/internal/rule"
)

func loadText(t *testing.T, text string) *lint.World {
	t.Helper()
	w, err := lint.Load(t.Context(), input.Options{Paths: []string{"-"}, Stdin: strings.NewReader(text)}, "")
	if err != nil {
		t.Fatal(err)
	}
	return w
}

func findings(t *testing.T, text string, ignore ...rule.ID) []lint.Finding {
	t.Helper()
	r := loadText(t, text).Lint(t.Context(), ignore...)
	return slices.Concat(r.Faults, r.Warnings)
}

func macvlan(name, ipam, keys string) string {
	return nadDoc(name, `"type":"macvlan","master":"eth1","ipam":{"type":"`+ipam+`"`+keys+`}`)
}

func deploymentDoc(spec, request string) string {
	return fmt.Sprintf("---\n{apiVersion: apps/v1, kind: Deployment, metadata: {name: d}, spec: {%s template: {metadata: {annotations: {%s: '[{\"name\":\"lan\"%s}]'}}}}}\n", spec, networksKey, request)
}

// templateDoc returns a ResourceClaimTemplate with one entry, which applies to the requests in scope.
func templateDoc(requests, scope, parameters string) string {
	return fmt.Sprintf("---\n{apiVersion: resource.k8s.io/v1, kind: ResourceClaimTemplate, metadata: {name: vf}, spec: {spec: {devices: {requests: [%s], "+
		"config: [{requests: [%s], opaque: {driver: networkdriver.cilium.io, parameters: {%s}}}]}}}}\n", requests, scope, parameters)
}

// Each input has one mistake, in its last document. The IDs are spelt out, because they must not change.
func TestEveryRuleIsReportedUnderItsID(t *testing.T) {
	const (
		subnet, ip, mac = `,"range":"10.0.0.0/24"`, `,"ips":["10.0.0.5/24"]`, `,"mac":"02:00:00:00:00:01"`
		route           = `,"routes":[{"dst":"0.0.0.0/0"}]`
		one, other      = "{name: a, exactly: {deviceClassName: vf}}", "{name: b, exactly: {deviceClassName: vf}}"
		gpus            = "{name: gpu, exactly: {deviceClassName: gpu, count: 2}}"
		claims          = "{name: x, resourceClaimTemplateName: vf}"
		conf            = `{"cniVersion":"1.0.0","name":"w","type":"weft-cni","manifests":"/m","delegates":[{"name":"a","type":"ptp"}],%s}` + "\n"
		nodeConfig      = "---\n{apiVersion: cilium.io/v2alpha1, kind: CiliumNetworkDriverNodeConfig, metadata: {name: a}, spec: {%s}}\n"
		claimant        = "---\n{apiVersion: apps/v1, kind: Deployment, metadata: {name: d}, spec: {template: {spec: {resourceClaims: [%s]}}}}\n"
	)
	edit := func(s string, pairs ...string) string { return strings.NewReplacer(pairs...).Replace(s) }
	annotate := func(nad, annotation string) string {
		return edit(nad, "{name: lan}", "{name: lan, annotations: {"+annotation+"}}")
	}
	bridge := func(ipam string) string {
		return nadDoc("lan", `"type":"bridge","ipam":{"type":"host-local",`+ipam+`}`)
	}
	lan := macvlan("lan", "weft-ipam", subnet)
	pod := podDoc("p", "")
	gateway := subnet + `,"gateway":"10.0.0.1"`
	wide := `,"routes":[{"dst":"172.16.0.0/12"}]`
	running := func(pod, ip string) string { return edit(pod, "kind:", "status: {podIPs: [{ip: '"+ip+"'}]}, kind:") }
	chain := func(ipam, next string) string {
		return nadDoc("lan", `"plugins":[{"type":"macvlan","ipam":{"type":"weft-ipam"`+ipam+`}},{"type":`+next+`}]`)
	}
	noIPv6 := func(link string) string { return `"tuning","sysctl":{"net.ipv6.conf.` + link + `.disable_ipv6":"1"}` }
	far := macvlan("far", "weft-ipam", `,"range":"10.1.0.0/24"`+wide)
	both := podDoc("p", `},{"name":"far"`)
	class := "---\n{apiVersion: resource.k8s.io/v1, kind: DeviceClass, metadata: {name: vf}, spec: {selectors: [{cel: {expression: 'device.driver == \"networkdriver.cilium.io\"'}}]}}\n"
	service := "---\n{apiVersion: v1, kind: Service, metadata: {name: s, annotations: {k8s.v1.cni.cncf.io/service-network: lan, weftnet.github.io/selector: app=db}}, spec: {clusterIP: None}}\n"
	selected := "---\n{apiVersion: discovery.k8s.io/v1, kind: EndpointSlice, endpoints: [{addresses: [10.244.0.2]}], " +
		"metadata: {name: s-1, labels: {kubernetes.io/service-name: s, endpointslice.kubernetes.io/managed-by: endpointslice-controller.k8s.io}}}\n"
	tests := map[rule.ID][]string{
		"invalid-service": {
			lan + edit(service, "app=db", "'app: db'"), lan + edit(service, "app=db", "''"), lan + edit(service, "network: lan", "network: a/b/c"),
			lan + edit(service, "service-network", "x"), lan + edit(service, "None", "None, selector: {app: db}"),
			lan + edit(service, "app=db", "'"+strings.Repeat("a=b,", 1024)+"a'"),
		},
		"unreachable-cluster-ip": {lan + edit(service, "clusterIP: None", ""), lan + edit(service, "clusterIP: None", "type: NodePort")},
		"leftover-endpoints":     {lan + selected + service},
		"invalid-manifest":       {"---\n{apiVersion: v1, kind: Pod}\n", edit(lan, "lan", "Lan"), lan + podDoc("P", "")},
		"invalid-cni-config":     {fmt.Sprintf(conf, `"confDir":"x"`)},
		"invalid-network":        {nadDoc("lan", `"plugins":[]`), annotate(lan, "weftnet.github.io/host-link: 10.0.0.0/33"), annotate(nadDoc("lan", `"type":"ptp"`), "weftnet.github.io/host-link: eth1")},
		"invalid-ipam":           {edit(lan, "/24", "/33"), macvlan("lan", "weft-ipam", subnet+`,"exclude":["10.0.0.0/24"]`)},
		"invalid-annotation":     {lan + podDoc("p", `,"mac":"x"`)},
		"missing-network":        {pod, service},
		"forbidden-network":      {annotate(lan, "weftnet.github.io/forbidden-requests: ips") + podDoc("p", ip), annotate(lan, "weftnet.github.io/allowed-namespaces: x") + templateDoc(one, "", "ipamNetwork: lan")},
		"missing-device":         {annotate(nadDoc("lan", `"type":"sriov"`), "k8s.v1.cni.cncf.io/resourceName: a/b") + pod},
		"invalid-driver-config":  {fmt.Sprintf(nodeConfig, "driverName: _")},
		"invalid-claim-parameters": {
			templateDoc(one, "", "vlan: 5000"), templateDoc(one, "", "vlan: .nan"),
			class + macvlan("lan", "weft-ipam", subnet+`,"sticky":true`) + templateDoc(one, "", "ipamNetwork: lan"),
		},
		"unchecked-input":         {edit(pod, "Pod", "Pods"), templateDoc(one, "", "ipamNetwork: lan")},
		"duplicate-object":        {lan + lan},
		"unknown-key":             {edit(lan, "master", "mastre"), annotate(lan, "weftnet.github.io/ignore-rule: x"), annotate(lan, "weftnet.github.io/allowed-namespace: x")},
		"misplaced-key":           {edit(lan, `"master"`, `"routes":[],"master"`), edit(lan, `"master"`, `"network_name":"a","master"`)},
		"unusable-ignore":         {annotate(lan, rule.IgnoreAnnotation+": nonsense"), lan + edit(deploymentDoc("", ""), "{name: d}", "{name: d, annotations: {"+rule.IgnoreAnnotation+": invalid-ipam}}")},
		"questionable-cni-config": {fmt.Sprintf(conf, `"colour":1`)},
		"questionable-network":    {annotate(lan, "weftnet.github.io/allowed-namespaces: '*'"), annotate(lan, "weftnet.github.io/allowed-namespaces: 'default,team-*'"), edit(lan, `"master"`, `"plugins":[],"master"`), edit(lan, `"eth1"`, "1")},
		"questionable-ipam": {
			macvlan("lan", "weft-ipam", subnet+`,"colour":1`), macvlan("lan", "whereabouts", subnet+`,"exclude":["10.0.0.0/24"]`),
			macvlan("lan", "static", `,"addresses":[{"address":"10.0.0.2/24","gateway":"10.9.0.1"}]`),
			macvlan("lan", "weft-ipam", subnet+`,"routes":[{"dst":"172.16.0.0/12","gw":"10.9.0.1"}]`),
		},
		"questionable-annotation": {lan + podDoc("p", `,"colour":1`)},
		"misplaced-range-limit": {
			edit(macvlan("lan", "whereabouts", subnet), `"master"`, `"exclude":[],"master"`),
			edit(macvlan("lan", "whereabouts", subnet), `"master"`, `"range_end":"10.0.0.9","master"`, "macvlan", "ovs"),
			macvlan("lan", "whereabouts", `,"ipRanges":[{"range":"10.0.0.0/24"}],"exclude":["10.0.0.1/32"]`),
			nadDoc("lan", `"range_start":"10.0.0.9","plugins":[{"type":"macvlan","ipam":{"type":"weft-ipam"`+subnet+`}}]`),
			bridge(`"subnet":"10.0.0.0/24","exclude":[]`), bridge(`"ranges":[[{"subnet":"10.0.0.0/24"}]],"rangeEnd":"10.0.0.9"`),
		},
		"no-address": {
			nadDoc("lan", `"type":"macvlan","ipam":"dhcp"`), nadDoc("lan", `"type":"macvlan","ipam":[{"type":"dhcp"}]`),
			macvlan("lan", "static", "") + pod, macvlan("lan", "whereabouts", ""), bridge(`"subnet":"10.0.0.0/24","rangeEnd":"10.0.0.1"`),
		},
		"node-local-ipam": {macvlan("lan", "host-local", `,"subnet":"10.0.0.0/24"`)},
		"default-route-without-gateway": {
			macvlan("lan", "weft-ipam", subnet+route), macvlan("lan", "whereabouts", subnet+route),
			macvlan("lan", "static", `,"addresses":[{"address":"fd00::2/64","gateway":"fd00::1"}]`+route),
		},
		"overlapping-ranges":       {lan + macvlan("old", "whereabouts", subnet)},
		"shared-address-space":     {lan + edit(macvlan("far", "weft-ipam", subnet), "eth1", "eth2")},
		"unreserved-address":       {macvlan("routed", "weft-ipam", subnet+`,"routes":[{"dst":"10.9.0.0/16","gw":"10.0.0.1"}]`) + lan},
		"non-persistent-ips":       {edit(lan, `"master"`, `"allowPersistentIPs":true,"master"`)},
		"host-network":             {edit(pod, "kind:", "spec: {hostNetwork: true}, kind:")},
		"captured-cluster-traffic": {lan + podDoc("p", `,"default-route":["10.0.0.1"]`)},
		"second-default-route": {
			macvlan("lan", "weft-ipam", gateway+route) + pod, edit(bridge(`"subnet":"10.0.0.0/24"`), `"ipam"`, `"isDefaultGateway":true,"ipam"`) + pod,
			bridge(`"subnet":"fd00::/64","routes":[{"dst":"::/0"}]`) + running(pod, "fd01::2"), chain(gateway+route, `"portmap"`) + pod,
		},
		"conflicting-routes":     {macvlan("lan", "weft-ipam", subnet+wide) + far + both},
		"primary-subnet-overlap": {running(pod, "10.0.0.9") + lan, macvlan("lan", "static", "") + running(podDoc("p", ip), "10.0.0.9")},
		"disabled-ipv6": {
			chain(`,"range":"fd00::/64"`, noIPv6("IFNAME")), running(pod, "fd01::2") + chain(subnet, noIPv6("all")),
		},
		"undeclared-capability":  {lan + podDoc("p", `,"bandwidth":{}`)},
		"unprovided-resource":    {annotate(lan, "k8s.v1.cni.cncf.io/resourceName: a/b") + pod},
		"address-outside-range":  {lan + podDoc("p", `,"ips":["10.9.0.5/24"]`)},
		"duplicate-address":      {lan + podDoc("p", ip) + podDoc("q", ip)},
		"fixed-address-replicas": {lan + deploymentDoc("replicas: 2,", ip), lan + edit(deploymentDoc("replicas: 2,", ip), "name: d", "name: d, uid: u")},
		"fixed-address-rollout": {
			lan + deploymentDoc("", ip), lan + deploymentDoc("replicas: 1, strategy: {rollingUpdate: {maxSurge: 1%}},", mac),
			lan + podDoc("p", ip) + edit(deploymentDoc("", ip), "name: d", "name: d, uid: u"),
			macvlan("lan", "static", `,"addresses":[{"address":"10.0.0.5/24"}]`) + deploymentDoc("", ""),
			edit(lan, `"eth1"`, `"eth1"`+mac) + deploymentDoc("", ""),
			templateDoc(one, "", "ipv4Addr: 10.0.0.5/24") + fmt.Sprintf(claimant, claims),
		},
		"duplicate-pod-ifname": {
			templateDoc(edit(one, "vf", "vf, count: 2"), "a", "podIfName: x"), templateDoc(edit(one, "vf", "vf, allocationMode: All"), "", "podIfName: x"),
			templateDoc(one+","+other, "", "podIfName: x"), templateDoc("{name: a, deviceClassName: vf, count: 2}", "", "podIfName: x"),
			class + templateDoc(one+","+other+","+gpus, "", "podIfName: x"),
			templateDoc(one, "", "podIfName: x") + fmt.Sprintf(claimant, claims+","+edit(claims, "x", "y")),
		},
		"empty-device-pool": {fmt.Sprintf(nodeConfig, "pools: [{name: a}]")},

		"missing-plugin": nil, "missing-ipam-plugin": nil, // see TestExplainMissingIPAM
		"bridge-without-uplink": nil, "gateway-bridge-with-uplink": nil, "disconnects-node": nil, "unusable-vlan": nil, // see doctor's scripts
		"unsafe-ipam-edit": nil,                                                          // see the webhook's TestUnsafeEditNamesRunningPods
		"invalid-policy":   nil, "ineffective-policy": nil, "implicit-policy-types": nil, // see traffic.txtar in cmd/weft

		"unusable-ipam-claim":        nil, // see TestIPAMClaims
		"unverified-service-address": nil, // see TestServiceOnANetworkWhosePodsChooseTheirAddresses
		"repeated-shared-device":     nil, // see TestRequestsThatCanRepeatASharedDevice
		"unlisted-rdma-claim":        nil, // see TestRDMAClaimThatNoContainerLists
		"rdma-presence-test":         nil, // see TestSelectorThatTestsOnlyForThePresenceOfRDMA
		"refused-claim-parameters":   nil, // see TestParametersThatEveryPoolRefuses
		"unusable-vm-binding":        nil, // see TestVMInterfaces
		"copied-network-status":      nil, // see TestNetworkStatusInTemplate
	}
	for _, r := range rule.All() {
		_, listed := tests[r.ID]
		assert.True(t, listed, "the rule %s has no test case; add one, or nil with the name of the test that covers it", r.ID)
	}
	for id, texts := range tests {
		r, ok := rule.Lookup(id)
		assert.True(t, ok, "the rule %s is gone; a rule must never be removed", id)
		for _, text := range texts {
			line := strings.Count(text, "\n")
			got := findings(t, text)
			require.Len(t, got, 1, text)
			assert.Equal(t, id, got[0].Rule, text)
			assert.Equal(t, r.Severity, got[0].Severity, text)
			assert.Equal(t, line, got[0].Source.Line, text)
			assert.Empty(t, findings(t, text, id), "%swith %s ignored", text, id)
		}
	}
	for _, valid := range []string{
		chain(gateway+route, `"route-override"`) + pod,
		chain(gateway+route, `"sbr"`) + pod, macvlan("lan", "weft-ipam", gateway+edit(route, "}", `,"priority":100}`)) + pod,
		bridge(`"subnet":"fd00::/64","routes":[{"dst":"::/0"}]`) + running(pod, "10.244.0.2"),
		annotate(macvlan("lan", "weft-ipam", gateway+route), rule.IgnoreAnnotation+": second-default-route") + pod,
		macvlan("lan", "weft-ipam", subnet+edit(wide, "}", `,"table":7}`)) + far + both, far + edit(both, "lan", "far"),
		chain(subnet, noIPv6("all")) + pod, chain(subnet, noIPv6("IFNAME")) + running(pod, "fd01::2"), chain(`,"range":"fd00::/64"`, noIPv6("default")),
		bridge(`"subnet":"10.0.0.0/24"`) + edit(service, "clusterIP: None", ""), lan + edit(selected, "name: s,", "name: other,") + service,
		lan + service, annotate(lan, "weftnet.github.io/host-link: 'ens1, enp*, 10.0.0.0/24'") + pod,
		lan + deploymentDoc("strategy: {type: Recreate},", ip+mac),
		lan + deploymentDoc("strategy: {rollingUpdate: {maxSurge: 0}},", ip),
		lan + deploymentDoc("strategy: {rollingUpdate: {maxSurge: 0%}},", ip),
		lan + deploymentDoc("replicas: 0,", ip),
		lan + edit(deploymentDoc("", ip), "Deployment", "StatefulSet"),
		macvlan("lan", "static", "") + podDoc("p", ip) + podDoc("q", `,"cni-args":{"ips":["10.0.0.6/24"]}`),
		macvlan("lan", "whereabouts", `,"configuration_path":"/nowhere/flat.conf"`+route),
		nadDoc("lan", `"type":"macvlan","ipam":{}`), nadDoc("lan", `"type":"macvlan","ipam":null`),
		macvlan("lan", "weft-ipam", subnet+`,"gateway":"10.0.0.1"`+route),
		edit(macvlan("lan", "weft-ipam", subnet+route), "macvlan", "ipvlan", `"master"`, `"mode":"l3","master"`),
		bridge(`"subnet":"10.0.0.0/24"` + route),
		templateDoc(one+","+gpus, "", "podIfName: x"), class + templateDoc(one+","+gpus, "", "podIfName: x"),
		templateDoc("{name: a, firstAvailable: [{name: x, deviceClassName: vf}, {name: z, deviceClassName: vf}]}", "", "podIfName: x"),
		templateDoc(one+","+other, "a", "podIfName: x"),
	} {
		assert.Empty(t, findings(t, valid), valid)
	}
}

func TestAnnotationSuppressesARuleForOneObject(t *testing.T) {
	const ip = `,"ips":["10.0.0.5/24"]`
	lan := macvlan("lan", "weft-ipam", `,"range":"10.0.0.0/24"`)
	surging := deploymentDoc("", ip)
	ignore := func(text, before, ids string) string {
		return strings.Replace(text, before, before+rule.IgnoreAnnotation+": '"+ids+"', ", 1)
	}
	annotated := func(text string) string {
		return strings.Replace(text, "metadata: {", "metadata: {annotations: { }, ", 1)
	}
	for name, test := range map[string]struct {
		text string
		want []rule.ID
	}{
		"on the pod template": {lan + ignore(surging, "annotations: {", "no-address, fixed-address-rollout"), nil},
		"on the workload":     {lan + ignore(annotated(surging), "annotations: {", "fixed-address-rollout"), nil},
		"another rule":        {lan + ignore(surging, "annotations: {", "no-address"), []rule.ID{rule.FixedAddressRollout}},
		"another object":      {ignore(annotated(lan), "annotations: {", "fixed-address-rollout") + surging, []rule.ID{rule.FixedAddressRollout}},
		"a missing network":   {ignore(podDoc("p", ""), "annotations: {", "missing-network") + podDoc("q", ""), []rule.ID{rule.MissingNetwork}},
		"another fault":       {lan + ignore(podDoc("p", `,"mac":"x"`), "annotations: {", "invalid-annotation"), []rule.ID{rule.InvalidAnnotation, rule.UnusableIgnore}},
	} {
		var got []rule.ID
		for _, f := range findings(t, test.text) {
			got = append(got, f.Rule)
		}
		if !slices.Equal(got, test.want) {
			t.Errorf("%s: got %q, want %q", name, got, test.want)
		}
	}
}

func TestExplainShowsLintsComparisons(t *testing.T) {
	text := macvlan("old", "whereabouts", `,"range":"10.0.0.0/24"`) + macvlan("lan", "weft-ipam", `,"range":"10.0.0.0/24"`) + deploymentDoc("", `,"ips":["10.0.0.5/24"]`)
	e, err := loadText(t, text).Explain(t.Context(), "", "")
	if err != nil {
		t.Fatal(err)
	}
	if got := e.Pods[0].Warnings; len(got) != 2 || got[0].Rule != rule.FixedAddressRollout || got[1].Rule != rule.OverlappingRanges {
		t.Errorf("got %+v, want the pod's rollout and its network's overlap", got)
	}
}

func TestDefaultRouteWarningFollowsTheConfiguration(t *testing.T) {
	manifests := macvlan("lan", "weft-ipam", `,"range":"10.0.0.0/24"`) + podDoc("p", `,"default-route":["10.0.0.1"]`)
	for keys, want := range map[string]string{
		`"keepPrimaryRoutes":true`:                                    "list the pod CIDR",
		`"clusterRoutes":["10.244.0.0/16"]`:                           "",
		`"clusterRoutes":["10.244.0.0/16"],"keepPrimaryRoutes":false`: "because keepPrimaryRoutes is false",
	} {
		conf := filepath.Join(t.TempDir(), "weft.conf")
		if err := os.WriteFile(conf, []byte(`{"cniVersion":"1.0.0","name":"w","type":"weft-cni","manifests":"/m","delegates":[{"name":"a","type":"ptp"}],`+keys+`}`), 0o600); err != nil {
			t.Fatal(err)
		}
		w, err := lint.Load(t.Context(), input.Options{Paths: []string{"-"}, Stdin: strings.NewReader(manifests)}, conf)
		if err != nil {
			t.Fatal(err)
		}
		if got := w.Lint(t.Context()).Warnings; len(got) != min(len(want), 1) || want != "" && !strings.Contains(got[0].Text, want) {
			t.Errorf("%s: got %+v, want %q", keys, got, want)
		}
	}
}

func TestAnnotationThatTurnsOffKeepPrimaryRoutes(t *testing.T) {
	const off = "weftnet.github.io/keep-primary-routes: 'false', "
	lan := macvlan("lan", "weft-ipam", `,"range":"10.0.0.0/24"`)
	pod := func(annotation, request string) string {
		return lan + strings.Replace(podDoc("p", request), "annotations: {", "annotations: {"+annotation, 1)
	}
	wantOnly(t, pod(off, ""), "", "")
	wantOnly(t, pod(off, `,"default-route":["10.0.0.1"]`), rule.CapturedClusterTraffic, "keep-primary-routes is false")
	wantOnly(t, pod(strings.Replace(off, "routes", "route", 1), ""), rule.UnknownKey, "did you mean")
	wantOnly(t, pod(strings.Replace(off, "false", "no", 1), ""), rule.QuestionableAnnotation, "has no effect")
	wantOnly(t, lan+strings.Replace(deploymentDoc("", ""), "{name: d}", "{name: d, annotations: {"+off+"}}", 1), rule.MisplacedKey, "move it to spec.template")
}
