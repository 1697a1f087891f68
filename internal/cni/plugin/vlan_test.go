// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package plugin_test

import (
	"path/filepath"
	"testing"

	"github.com/weftnet/weft/internal/cni/cnierr"
	"github.com/weftnet/weft/internal/rule"
)

// The package bridgevlan has the cases that need VLAN links or filtering, and shows their packets in the lab VM.
func TestPodDoesNotJoinAnotherLANThanItsVLAN(t *testing.T) {
	const (
		macvlan = `"type":"macvlan","master":"nic","vlan":20`
		bridge  = `"type":"bridge","bridge":"br1","vlanId":20`
		tunnel  = "link add tunnel up type vxlan id 7 dstport 4789"
	)
	for name, c := range map[string]struct {
		keys, setup, ignored string
		defaultRoute         string // its link
		refusal              string
	}{
		"macvlan ignores vlan":       {keys: macvlan, refusal: "names VLAN 20, but the pod would join the LAN of nic, because the plugin macvlan ignores that key"},
		"bridge ignores vlanId":      {keys: bridge, setup: "link set nic master br1", refusal: "would join the LAN of br1"},
		"the bridge does not filter": {keys: `"type":"bridge","bridge":"br1","vlan":20`, setup: "link set nic master br1", refusal: "that bridge does not filter VLANs"},
		"another rule is suppressed": {keys: macvlan, ignored: string(rule.UnusableVLAN), refusal: "add misplaced-key to the NAD's annotation"},
		"the rule is suppressed":     {keys: macvlan, ignored: string(rule.MisplacedKey)},
		"a bridge without an uplink": {keys: bridge},
		"a tunnel":                   {keys: `"type":"macvlan","master":"tunnel","vlan":20`, setup: tunnel},

		"another letter case":          {keys: `"type":"macvlan","master":"nic","vlanID":20`, refusal: "would join the LAN of nic"},
		"no master":                    {keys: `"type":"macvlan","vlan":20`, defaultRoute: "nic", refusal: "would join the LAN of nic"},
		"no master, through a tunnel":  {keys: `"type":"macvlan","vlan":20`, setup: tunnel, defaultRoute: "tunnel"},
		"host-device":                  {keys: `"type":"host-device","device":"nic","vlan":20`, refusal: "the plugin host-device ignores that key"},
		"host-device with a tunnel":    {keys: `"type":"host-device","device":"tunnel","vlan":20`, setup: tunnel},
		"host-device, rule suppressed": {keys: `"type":"host-device","device":"nic","vlan":20`, ignored: string(rule.MisplacedKey)},
		"host-device by its MAC address": {
			keys:    `"type":"host-device","hwaddr":"02:00:00:00:00:77","vlanId":20`,
			setup:   "link set nic address 02:00:00:00:00:77",
			refusal: "would join the LAN of nic",
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := &segmentFixture{realFixture: newReal(t)}
			s.veth("nic", "switch")
			s.ip(s.host, "link add br1 up type bridge", c.setup)
			if c.defaultRoute != "" {
				s.ip(s.host, "route add default dev "+c.defaultRoute)
			}
			t.Cleanup(func() { _, _ = s.host.RemoveLink("br1"), s.host.RemoveLink("tunnel") })
			s.write(filepath.Join(s.manifests, "nad-default-neta.json"), s.json(map[string]any{
				"apiVersion": "k8s.cni.cncf.io/v1", "kind": "NetworkAttachmentDefinition",
				"metadata": map[string]any{"namespace": "default", "name": "neta", "annotations": map[string]string{rule.IgnoreAnnotation: c.ignored}},
				"spec":     map[string]string{"config": `{"cniVersion":"1.0.0",` + c.keys + `}`},
			}))
			s.pod(networks, "neta")

			if c.refusal != "" {
				s.wantError("ADD", cnierr.Config, c.refusal)
			} else {
				s.ok("ADD")
				s.ok("DEL")
			}

			s.wantGone()
		})
	}
}
