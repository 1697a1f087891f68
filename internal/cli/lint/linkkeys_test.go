// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package lint_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/weftnet/weft/internal/rule"
)

func TestIgnoredLinkKeysAreReported(t *testing.T) {
	const refused = "; Weft starts no pod that would join another LAN"
	for _, c := range []struct{ name, keys, want string }{
		{"vlan on macvlan", `"type":"macvlan","master":"eth1","vlan":20`, "vlan: has no effect, because macvlan does not tag frames"},
		{"vlan as a string", `"type":"macvlan","master":"eth1","vlan":"20"`, "such as eth1.20"},
		{"vlanId beside vlan 0", `"type":"macvlan","master":"eth1","vlan":0,"vlanId":20`, "vlanId: has no effect"},
		{"no master", `"type":"macvlan","vlan":20`, "vlan: has no effect"},
		{"master on another VLAN", `"type":"macvlan","master":"eth1.120","vlan":20`, "vlan: has no effect"},
		{"master that only ends in the number", `"type":"macvlan","master":"eth20","vlan":20`, "vlan: has no effect"},
		{"master named for another VLAN", `"type":"macvlan","master":"vlan120","vlan":20`, "vlan: has no effect"},
		{"vlanId on ipvlan", `"type":"ipvlan","master":"eth1","vlanId":20`, "ipvlan does not tag"},
		{"vlan on macvtap", `"type":"macvtap","vlan":20`, "macvtap does not tag"},
		{"in a chain", `"plugins":[{"type":"macvlan","master":"eth1","vlan":20},{"type":"sbr"}]`, "plugins[0].vlan: has no effect"},
		{"vlanId on bridge", `"type":"bridge","bridge":"br1","vlanId":20`, `reads the VLAN from "vlan"`},
		{"vlan on the vlan plugin", `"type":"vlan","master":"eth1","vlan":20`, `reads the VLAN from "vlanId"`},
		{"vlanID on macvlan", `"type":"macvlan","master":"eth1","vlanID":20`, "vlanID: has no effect"},
		{"VLAN on macvlan", `"type":"macvlan","master":"eth1","VLAN":20`, "VLAN: has no effect"},
		{"vlanID on bridge", `"type":"bridge","bridge":"br1","vlanID":20`, `vlanID: has no effect; the bridge plugin reads the VLAN from "vlan"`},
		{"vlan on host-device", `"type":"host-device","device":"eth1","vlan":20`, "set device to the node's link for that VLAN"},
		{"vlanId on host-device by address", `"type":"host-device","pciBusID":"0000:03:10.0","vlanId":20`, "host-device does not tag"},
		{"bridge for master", `"type":"macvlan","bridge":"br0"`, "bridge: has no effect, so macvlan uses the link of the node's default route"},
		{"parent for master", `"type":"macvlan","parent":"eth1"`, "parent: has no effect"},
		{"interface for master", `"type":"ipvlan","interface":"eth1"`, "interface: has no effect, so ipvlan uses"},
		{"master on bridge", `"type":"bridge","master":"eth1"`, "master: has no effect"},
		{"master on cnv-bridge", `"type":"cnv-bridge","bridge":"br1","master":"eth1"`, "master: has no effect"},
	} {
		t.Run(c.name, func(t *testing.T) {
			got := findings(t, nadDoc("lan", c.keys))

			require.Len(t, got, 1)
			warnings := []string{"vlan on macvtap", "master on bridge", "master on cnv-bridge", "bridge for master", "parent for master", "interface for master"}
			isFault := !slices.Contains(warnings, c.name)
			assert.Equal(t, isFault, got[0].Severity == rule.Fault)
			assert.Equal(t, isFault, strings.Contains(got[0].String(), refused))
			assert.Equal(t, rule.MisplacedKey, got[0].Rule)
			assert.Contains(t, got[0].String(), c.want)
		})
	}
}

func TestSuppressingTheRuleAcceptsAnIgnoredVLAN(t *testing.T) {
	nad := nadDoc("lan", `"type":"macvlan","master":"eth1","vlan":20`)

	assert.Empty(t, findings(t, replaced(nad, "{name: lan}", "{name: lan, annotations: {"+rule.IgnoreAnnotation+": misplaced-key}}")))
}

func TestEffectiveOrRedundantLinkKeysGetNoWarning(t *testing.T) {
	for _, c := range []struct{ name, keys string }{
		{"vlan 0", `"type":"macvlan","master":"eth1","vlan":0`},
		{"master on the same VLAN", `"type":"macvlan","master":"bond0.20","vlan":20`},
		{"master named for the VLAN", `"type":"macvlan","master":"vlan20","vlan":20`},
		{"master with leading zeros", `"type":"macvlan","master":"eth1.0020","vlanId":20`},
		{"master repeats the bridge", `"type":"bridge","bridge":"br1","master":"br1"`},
		{"vlan on bridge", `"type":"bridge","bridge":"br1","vlan":20`},
		{"vlanId repeats vlan", `"type":"bridge","bridge":"br1","vlan":20,"vlanId":20`},
		{"vlanId on the vlan plugin", `"type":"vlan","master":"eth1","vlanId":20`},
		{"VLAN on bridge", `"type":"bridge","bridge":"br1","VLAN":20`},
		{"vlanID on the vlan plugin", `"type":"vlan","master":"eth1","vlanID":20`},
		{"vlanID on OVN-Kubernetes", `"type":"ovn-k8s-cni-overlay","topology":"localnet","vlanID":20`},
		{"device on the same VLAN", `"type":"host-device","device":"eth1.20","vlan":20`},
		{"vlan on sriov", `"type":"sriov","vlan":20,"deviceID":"0000:03:10.0"`},
		{"no link at all", `"type":"macvlan"`},
		{"bridge beside master", `"type":"macvlan","master":"br0","bridge":"br0"`},
		{"master and vlan on ovs", `"type":"ovs","bridge":"br1","master":"eth1","vlan":20`},
	} {
		t.Run(c.name, func(t *testing.T) {
			assert.Empty(t, findings(t, nadDoc("lan", c.keys)))
		})
	}
}

func TestHostLinkReplacesAMisnamedMaster(t *testing.T) {
	nad := nadDoc("lan", `"type":"macvlan","parent":"eth1"`)

	assert.Empty(t, findings(t, replaced(nad, "{name: lan}", "{name: lan, annotations: {weftnet.github.io/host-link: eth1}}")))
}

func TestHostLinkCanNameTheVLAN(t *testing.T) {
	for link, want := range map[string]int{"eth1.20": 0, "eth1": 1} {
		nad := replaced(nadDoc("lan", `"type":"macvlan","vlan":20`), "{name: lan}", "{name: lan, annotations: {weftnet.github.io/host-link: "+link+"}}")
		assert.Len(t, findings(t, nad), want, "host-link %s", link)
	}
}
