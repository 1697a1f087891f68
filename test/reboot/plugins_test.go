// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package reboot

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/weftnet/weft/test/binaries"
)

const (
	hostLocal = `"ipam": {"type": "host-local", "subnet": "10.9.0.0/24", "dataDir": "DIR/ipam"}`
	macvlan   = `{"type": "macvlan", "master": "lan0", ` + hostLocal + `}`
	bridge    = `{"type": "bridge", "bridge": "br0", ` + hostLocal + `}`
	dhcp      = `{"type": "macvlan", "master": "lan0", "ipam": {"type": "dhcp"}}`
	tuning    = `{"type": "tuning", "mtu": 1400, "sysctl": {"net.ipv4.conf.eth0.forwarding": "0"}}`
	bandwidth = `{"type": "bandwidth", "ingressRate": 1000000, "ingressBurst": 100000}`
	sbr       = `{"type": "sbr", "table": 100}`
)

type network struct {
	plugins string
	program string // that it needs
	// If the kernel fails the probe, standIn takes the plugin's place in the ADD. The DEL is always real.
	probe, standIn string
}

// networks has an entry for each plugin that Weft ships, and for the other chains of the manual.
var networks = map[string]network{
	"bandwidth":   {plugins: bridge + "," + bandwidth, probe: "tc qdisc add dev lo root tbf rate 1mbit burst 9k limit 9k", standIn: "tuning"},
	"bridge":      {plugins: bridge},
	"dhcp":        {plugins: dhcp, program: "dnsmasq"},
	"dummy":       {plugins: `{"type": "dummy", ` + hostLocal + `}`, probe: "ip link add type dummy", standIn: "ptp"},
	"firewall":    {plugins: bridge + `, {"type": "firewall"}`, program: "iptables"},
	"host-device": {plugins: `{"type": "host-device", "device": "lan0", ` + hostLocal + `}`},
	"host-local":  {plugins: macvlan},
	"ipvlan":      {plugins: `{"type": "ipvlan", "master": "lan0", ` + hostLocal + `}`, probe: "ip link add link router type ipvlan", standIn: "macvlan"},
	"loopback":    {plugins: macvlan + `, {"type": "loopback"}`},
	"macvlan":     {plugins: `{"type": "macvlan", "master": "lan0"}`},
	"portmap":     {plugins: bridge + `, {"type": "portmap", "capabilities": {"portMappings": true}}`, program: "iptables"},
	"ptp":         {plugins: `{"type": "ptp", ` + hostLocal + `}`},
	"sbr":         {plugins: macvlan + "," + sbr},
	"static":      {plugins: `{"type": "macvlan", "master": "lan0", "ipam": {"type": "static", "addresses": [{"address": "10.9.0.1/24"}]}}`},
	"tap":         {plugins: `{"type": "tap", ` + hostLocal + `}`, probe: "ip tuntap add mode tap", standIn: "ptp"},
	"tuning":      {plugins: macvlan + "," + tuning},
	"vlan":        {plugins: `{"type": "vlan", "master": "lan0", "vlanId": 5, ` + hostLocal + `}`, probe: "ip link add link router type vlan id 5", standIn: "macvlan"},
	"vrf":         {plugins: macvlan + `, {"type": "vrf", "vrfname": "blue"}`, probe: "ip link add type vrf table 5", standIn: "tuning"},

	"bandwidth after tuning":   {plugins: bridge + "," + tuning + "," + bandwidth, probe: "tc qdisc add dev lo root tbf rate 1mbit burst 9k limit 9k", standIn: "tuning"},
	"bridge with ipMasq":       {plugins: `{"type": "bridge", "isGateway": true, "ipMasq": true, ` + hostLocal + `}`, program: "iptables"},
	"sbr after dhcp":           {plugins: dhcp + "," + sbr, program: "dnsmasq"},
	"sbr after tuning":         {plugins: macvlan + "," + tuning + "," + sbr},
	"tuning after host-device": {plugins: `{"type": "host-device", "device": "lan0", ` + hostLocal + `},` + tuning},
}

func TestEveryShippedPluginHasANetwork(t *testing.T) {
	shipped, err := os.ReadDir(binaries.Plugins(t))
	if err != nil {
		t.Fatal(err)
	}
	for _, plugin := range shipped {
		if _, tested := networks[plugin.Name()]; !tested {
			t.Errorf("no network tests %s, want one for each plugin", plugin.Name())
		}
	}
}

func TestDelAfterARebootLeavesNothing(t *testing.T) {
	for version, dir := range map[string]string{"current": binaries.Plugins(t), "debian": "/usr/lib/cni"} {
		for name, network := range networks {
			plugin := strings.Fields(name)[0]
			if version == "debian" && (plugin == "dummy" || plugin == "tap") { // 1.1.1 has neither
				continue
			}
			t.Run(version+"/"+name, func(t *testing.T) {
				t.Parallel()
				need(t, filepath.Join(dir, plugin))
				need(t, cmp.Or(network.program, "sh"))
				n := newNode(t, dir, network.plugins)

				n.boot(network.services() + network.substitute(plugin) + "add; ls state/attachments/*.jsonl")
				n.boot(network.services() + "del")

				for _, pattern := range []string{"state/attachments/*.jsonl", "ipam/*/10.*"} {
					if left, _ := filepath.Glob(filepath.Join(n.dir, pattern)); len(left) > 0 {
						t.Errorf("%q is left, want no record and no address", left)
					}
				}
			})
		}
	}
}

func (n network) services() string {
	if n.program == "dnsmasq" {
		return "serve_dhcp; "
	}
	return ""
}

func (n network) substitute(plugin string) string {
	if n.probe == "" {
		return ""
	}
	return fmt.Sprintf("mkdir /run/standins; %s || ln -s $PLUGINS/%s /run/standins/%s; ", n.probe, n.standIn, plugin)
}
