// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package parity_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/weftnet/weft/test/lab"
)

const (
	chosenMACs  = "02:77:65:66:" // starts every MAC that a workload or network asks for
	previousMAC = chosenMACs + "ff:ff"
)

// networks returns the configurations by name, without cniVersion and name.
func networks() map[string]string {
	macvlan := func(master, rest string) string {
		return fmt.Sprintf(`"type":"macvlan","master":%q,"mode":"bridge",%s`, master, rest)
	}
	pool := func(subnet, rest string) string {
		return fmt.Sprintf(`"ipam":{"type":"host-local","subnet":%q%s}`, subnet, rest)
	}
	chain := func(plugins ...string) string { return `"plugins":[{` + strings.Join(plugins, "},{") + "}]" }
	const noIPAM, requested = `"ipam":{}`, `"capabilities":{"ips":true},"ipam":{"type":"static"}`

	return map[string]string{
		"lan": macvlan("lan", pool("192.0.2.0/24", `,"rangeStart":"192.0.2.100"`)),
		"lan-dual": macvlan("lan", `"ipam":{"type":"host-local","ranges":[[{"subnet":"192.0.2.0/24","rangeStart":"192.0.2.200"}],`+
			`[{"subnet":"2001:db8::/64","rangeStart":"2001:db8::200"}]]}`),
		"lan-default": macvlan("lan", pool("192.0.2.0/24", `,"rangeStart":"192.0.2.60","gateway":"192.0.2.1","routes":[{"dst":"0.0.0.0/0"}]`)),
		"lan-fixed":   chain(macvlan("lan", requested), `"type":"tuning","capabilities":{"mac":true}`),
		"lan-sbr":     chain(macvlan("lan", pool("192.0.2.0/24", `,"rangeStart":"192.0.2.80","gateway":"192.0.2.1"`)), `"type":"sbr"`),
		"lan-strict": chain(macvlan("lan", pool("192.0.2.0/24", `,"rangeStart":"192.0.2.90"`)),
			`"type":"tuning","sysctl":{"net.ipv4.conf.all.rp_filter":"1","net.ipv4.conf.eth0.rp_filter":"1"}`),
		"iot":       macvlan("data", pool("172.20.0.0/24", `,"routes":[{"dst":"224.0.0.0/4"}]`)),
		"vpn":       macvlan("data", `"ipam":{"type":"host-local","ranges":[[{"subnet":"198.51.100.0/24"}],[{"subnet":"2001:db8:1::/64"}]]}`),
		"corporate": macvlan("data", pool("172.21.0.0/24", `,"routes":[{"dst":"10.0.0.0/8"}]`)),
		"fixed":     macvlan("data", requested),
		"raw":       macvlan("data", noIPAM),
		"v6":        macvlan("data", pool("2001:db8:6::/64", `,"routes":[{"dst":"2001:db8:600::/40"}]`)),
		"dns":       macvlan("data", pool("172.22.0.0/24", "")+`,"dns":{"nameservers":["172.22.0.53"],"search":["lab.example"]}`),
		"storage":   macvlan("jumbo", `"mtu":9000,`+pool("172.23.0.0/24", "")),
		"replication": chain(macvlan("jumbo", pool("172.24.0.0/24", "")),
			`"type":"tuning","mtu":8000,"txQLen":5000,"sysctl":{"net.ipv4.conf.IFNAME.arp_ignore":"1","net.ipv4.conf.IFNAME.arp_announce":"2"}`),
		"n2":      macvlan("data", pool("172.25.2.0/24", `,"routes":[{"dst":"172.26.0.0/16"}]`)),
		"n3":      macvlan("data", pool("172.25.3.0/24", `,"routes":[{"dst":"172.26.0.0/16"}]`)),
		"n4":      macvlan("data", pool("172.25.4.0/24", "")),
		"n6":      macvlan("data", pool("172.25.6.0/24", "")),
		"wired":   `"type":"bridge","bridge":"br-wired",` + pool("172.27.0.0/24", ""),
		"wired6":  `"type":"bridge","bridge":"br-wired",` + pool("2001:db8:7::/64", ""),
		"private": `"type":"bridge","bridge":"br-private",` + pool("172.28.0.0/24", ""),
		"l2":      `"type":"bridge","bridge":"br-l2","promiscMode":true,` + noIPAM,
		"gateway": `"type":"bridge","bridge":"br-gateway","isGateway":true,` + pool("172.29.0.0/24", ""),
		"shaped": chain(`"type":"ptp",`+pool("172.30.0.0/24", ""),
			`"type":"bandwidth","ingressRate":8000000,"ingressBurst":800000`),
		"nic0":    `"type":"host-device","device":"nic0",` + pool("172.19.0.0/24", ""),
		"nic1":    `"type":"host-device","device":"nic1"`,
		"nic2":    `"type":"host-device","device":"nic2"`,
		"stacked": `"type":"macvlan","master":"net1","linkInContainer":true,` + pool("172.19.1.0/24", ""),
		"tap":     `"type":"tap","mac":"` + chosenMACs + `00:09","mtu":1400`,
		"vlan":    `"type":"vlan","master":"data","vlanId":100,` + pool("172.19.2.0/24", ""),
		"ipvlan":  `"type":"ipvlan","master":"spare",` + pool("172.19.3.0/24", ""),
		"vrf":     chain(macvlan("data", pool("172.19.4.0/24", "")), `"type":"vrf","vrfname":"signalling"`),
		"flaky":   macvlan("flaky", pool("172.19.5.0/24", "")),
		"doomed":  macvlan("doomed", `"mac":"`+chosenMACs+`00:0a",`+pool("172.19.6.0/24", "")),
	}
}

func createNetworks(tb testing.TB) {
	tb.Helper()
	var manifest strings.Builder
	for name, config := range networks() {
		manifest.WriteString(nadManifest(name, fmt.Sprintf(`{"cniVersion":"1.0.0","name":%q,%s}`, name, config)))
	}
	lab.Apply(tb, manifest.String(), "--server-side", "--validate=false")
}

func nadManifest(name, config string) string {
	return fmt.Sprintf(`{"apiVersion":"k8s.cni.cncf.io/v1","kind":"NetworkAttachmentDefinition","metadata":{"name":%q},"spec":{"config":%q}}`, name, config)
}
