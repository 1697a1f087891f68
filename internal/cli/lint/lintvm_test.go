// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package lint_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/weftnet/weft/internal/rule"
	"github.com/weftnet/weft/test/manual"
)

// vmDoc returns a VM whose interface, on the document's last line, has the given fields.
func vmDoc(meta, network, fields string) string {
	const doc = `---
apiVersion: kubevirt.io/v1
kind: VirtualMachine
metadata: {%s}
spec:
  template:
    spec:
      networks: [{name: pod, pod: {}}, {name: a, multus: {networkName: %s}}]
      domain:
        devices:
          interfaces:
            - {name: pod, masquerade: {}, macAddress: "02:00:00:00:00:09"}
            - {name: a, %s}
`
	return fmt.Sprintf(doc, meta, network, fields)
}

func TestVMInterfaces(t *testing.T) {
	const (
		mac       = `bridge: {}, macAddress: "02:00:00:00:00:01"`
		macField  = " spec.domain.devices.interfaces[1].macAddress"
		bridged   = "unusable-vm-binding spec.domain.devices.interfaces[1].bridge"
		duplicate = "duplicate-address" + macField
	)
	lan := nadDoc("lan", `"type":"bridge"`)
	restricted := strings.Replace(lan, "{name: lan}", "{name: lan, annotations: {weftnet.github.io/forbidden-requests: mac}}", 1)
	launcher := podDoc("launcher", `,"mac":"02:00:00:00:00:01"`)

	for name, c := range map[string]struct {
		text string
		want []string
	}{
		"own addresses":     {text: lan + vmDoc("name: a", "lan", mac) + vmDoc("name: b", "default/lan", strings.Replace(mac, "01", "02", 1))},
		"copied":            {lan + vmDoc("name: a", "lan", mac) + vmDoc("name: b", "default/lan", `macAddress: "02-00-00-00-00-01"`), []string{duplicate}},
		"a pod's address":   {lan + launcher + vmDoc("name: a", "lan", mac), []string{duplicate}},
		"its own launcher":  {text: lan + launcher + vmDoc("name: a, uid: u", "lan", mac)},
		"copied in cluster": {lan + vmDoc("name: a, uid: u", "lan", mac) + vmDoc("name: b, uid: v", "lan", mac), []string{duplicate}},
		"invalid":           {lan + vmDoc("name: a", "lan", "macAddress: nonsense"), []string{"invalid-annotation" + macField}},
		"forbidden":         {restricted + vmDoc("name: a", "lan", mac), []string{"forbidden-network" + macField}},
		"bridge on macvlan": {nadDoc("lan", `"type":"macvlan"`) + vmDoc("name: a", "lan", "bridge: {}"), []string{bridged}},
		"bridge on ipvlan":  {nadDoc("lan", `"plugins":[{"type":"ipvlan"},{"type":"tuning"}]`) + vmDoc("name: a", "lan", "bridge: {}"), []string{bridged}},
		"the dhcp plugin":   {nadDoc("lan", `"type":"bridge","ipam":{"type":"dhcp"}`) + vmDoc("name: a", "lan", mac), []string{bridged}},
		"passthru":          {text: nadDoc("lan", `"type":"macvlan","mode":"passthru"`) + vmDoc("name: a", "lan", mac)},
		"another binding":   {text: nadDoc("lan", `"type":"macvlan"`) + vmDoc("name: a", "lan", "binding: {name: passt}")},
	} {
		var got []string
		for _, f := range findings(t, c.text) {
			got = append(got, string(f.Rule)+" "+f.Field)
			if last := strings.Count(c.text, "\n"); f.Source.Line != last {
				t.Errorf("%s: %v: want line %d", name, f, last)
			}
		}
		if !slices.Equal(got, c.want) {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}

	if got := findings(t, vmDoc("name: a", "other/lan", mac)); len(got) != 1 || got[0].Field != "spec.networks[1].multus.networkName" {
		t.Errorf("a missing network beside a MAC address: got %v, want a finding about networkName", got)
	}
}

func TestNetworkStatusInTemplate(t *testing.T) {
	const (
		annotations = `{annotations: {k8s.v1.cni.cncf.io/network-status: '[{"name":"%s"}]'}`
		deployment  = "{apiVersion: apps/v1, kind: Deployment, metadata: {name: d}, spec: {template: {metadata: " + annotations + "}}}}"
		pod         = "{apiVersion: v1, kind: Pod, metadata: " + annotations + ", name: p}}"
	)
	if got := findings(t, fmt.Sprintf(deployment, "default/lan")); len(got) != 1 || got[0].Rule != "copied-network-status" {
		t.Errorf("got %v, want the warning copied-network-status", got)
	}
	for _, text := range []string{fmt.Sprintf(deployment, "cilium"), fmt.Sprintf(pod, "default/lan")} {
		if got := findings(t, text); len(got) > 0 {
			t.Errorf("%s: got %v, want nothing", text, got)
		}
	}
}

func TestKubeVirtGuidePassesLint(t *testing.T) {
	example := examples(t, "cluster/sriov-pool.yaml", "cluster/vm-vf.yaml")
	documents := []string{example}
	for _, block := range manual.Page(t, "guides/kubevirt.md").Blocks {
		switch {
		case block.Language != "yaml":
		case strings.Contains(block.Text, `"mtu": 9000`), strings.Contains(block.Text, "ipRanges"):
			// These replace the NAD vms. TestManualPassesLint checks them.
		case strings.HasPrefix(block.Text, "apiVersion:"):
			documents = append(documents, block.Text)
		case strings.HasPrefix(block.Text, "networkData:"): // the lab gives it to KubeVirt
		case strings.Contains(block.Text, "featureGates:"): // test/kubevirt checks it
		case !strings.Contains(strings.Join(strings.Fields(example), " "), strings.Join(strings.Fields(block.Text), " ")):
			t.Errorf("the guide quotes lines that vm-vf.yaml lacks:\n%s", block.Text)
		}
	}
	text := strings.Join(documents, "---\n")
	if got := findings(t, text); len(got) > 0 {
		t.Errorf("got %v, want nothing", got)
	}
	wantOnly(t, strings.Replace(text, "ips: 192.168.60.", "ips: 192.168.61.", 1), rule.UnusableIPAMClaim, "192.168.61.")
}

// vmOnClaimNetwork is the VM of vm-vf.yaml in the form that only KubeVirt 1.9 accepts.
const vmOnClaimNetwork = `apiVersion: kubevirt.io/v1
kind: VirtualMachine
metadata: {name: router}
spec:
  template:
    spec:
      resourceClaims: [{name: vf, resourceClaimTemplateName: router-vf}]
      domain:
        devices:
          interfaces:
            - {name: default, masquerade: {}}
            - {name: fast, sriov: {}, macAddress: "02:00:00:00:00:20"}
      networks:
        - {name: default, pod: {}}
        - {name: fast, resourceClaim: {claimName: vf, requestName: net}}
`

func TestVMOnAClaimedVF(t *testing.T) {
	const (
		mac        = `mac: "02:00:00:00:00:20", `
		macAddress = `, macAddress: "02:00:00:00:00:20"`
		vfio       = "driver: vfio-pci, "
		class      = "deviceClassName: vfs.networkdriver.cilium.io"
	)
	poolAndClaim, _, _ := strings.Cut(examples(t, "cluster/sriov-pool.yaml", "cluster/vm-vf.yaml"), "apiVersion: kubevirt.io/v1")
	example := poolAndClaim + vmOnClaimNetwork
	for _, c := range []struct {
		edits []string
		want  string
	}{
		{[]string{mac, ""}, `interfaces[1].macAddress: KubeVirt does not apply it to a claimed VF; ` +
			`also give request net of ResourceClaimTemplate default/router-vf the parameter mac: "02:00:00:00:00:20"`},
		{[]string{mac, "", class, "deviceClassName: unknown"}, "KubeVirt does not apply it"},
		{[]string{mac, `mac: "02:00:00:00:00:21", `}, "is 02:00:00:00:00:20, but the VF gets the mac 02:00:00:00:00:21"},
		{[]string{vfio, ""}, "interfaces[1].sriov: request net of ResourceClaimTemplate default/router-vf does not bind its VF"},
		{[]string{"config:", "other:", macAddress, ""}, "does not bind its VF"},
		{[]string{vfio, "podIfName: net1, "}, "replace the parameter podIfName with driver: vfio-pci"},
		{[]string{class, class + ", count: 2"}, "asks for several devices"},
		{[]string{"requestName: net", "requestName: nic"}, `has no request "nic"`},
		{[]string{"claimName: vf", "claimName: router-vf"}, `"router-vf" is not a name in spec.resourceClaims`},

		{nil, ""},
		{[]string{macAddress, `, macAddress: "02-00-00-00-00-20"`}, ""},
		{[]string{mac, "", macAddress, ""}, ""},
		{[]string{vfio, "", "pfNames: [ens1f0]", "drivers: [vfio-pci]"}, ""},
		{[]string{vfio, "", `pool == "vfs"`, `driver == "vfio-pci"`}, ""},
		{[]string{vfio, "", class, "deviceClassName: unknown"}, ""},
		{[]string{vfio + mac, "", "sriov: {}", "binding: {name: vdpa}"}, ""},
		{[]string{vfio + mac, "", "networkdriver.cilium.io", "other.example"}, ""},
		{[]string{"TemplateName: router-vf", "TemplateName: elsewhere"}, ""},
	} {
		text := strings.NewReplacer(c.edits...).Replace(example)
		wantOnly(t, text, "unusable-vm-binding", c.want)
		for _, f := range findings(t, text) {
			if line := strings.Split(text, "\n")[f.Source.Line-1]; !strings.Contains(line, "name: fast") {
				t.Errorf("%v points to %q, want the interface or its network", f, line)
			}
		}
	}
}

func TestAGuestMayHaveOneDefaultRoute(t *testing.T) {
	const podNetwork = "{name: pod, pod: {}}, "
	lan := nadDoc("lan", `"type":"bridge","ipam":{"type":"weft-ipam","range":"192.0.2.10-192.0.2.99/24","gateway":"192.0.2.1","routes":[{"dst":"0.0.0.0/0"}]}`)
	wan := replaced(lan, "lan", "wan", "192.0.2", "198.51.100")
	vm := vmDoc("name: a", "lan", "bridge: {}")
	wantOnly(t, lan+replaced(vm, podNetwork, ""), "", "")
	wantOnly(t, lan+vm, rule.SecondDefaultRoute, "default/lan")
	wantOnly(t, lan+wan+replaced(vm, podNetwork, "{name: b, multus: {networkName: wan}}, "), rule.SecondDefaultRoute, "default/lan")
}

func TestVirtualMachinePool(t *testing.T) {
	const pool = `---
{apiVersion: pool.kubevirt.io/v1beta1, kind: VirtualMachinePool, metadata: {name: p}, spec: {replicas: 3, virtualMachineTemplate: {spec: {template: {spec: {
  networks: [{name: a, multus: {networkName: lan}}], domain: {devices: {interfaces: [{name: a, bridge: {}}]}}}}}}}}`
	lan := nadDoc("lan", `"type":"bridge"`)
	wantOnly(t, lan+pool, "", "")
	wantOnly(t, lan+replaced(pool, "bridge: {}", `bridge: {}, macAddress: "02:00:00:00:00:01"`), rule.FixedAddressReplicas, "every replica")
	wantOnly(t, pool, rule.UncheckedInput, "is not in the input")
}
