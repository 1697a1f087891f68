// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package agent_test

import (
	"fmt"
	"math/rand/v2"
	"strings"
)

// routeFamily has the values from which the networks and peers of an IP family are drawn.
type routeFamily struct {
	lan, secondLAN       string // a host's number completes them
	wide, narrow, single int    // prefix lengths
	destinations         []string
	otherHop             string // a next hop outside the subnet
	peers                []string
}

var (
	routesIPv4 = routeFamily{
		lan:          "10.9.0.",
		secondLAN:    "10.8.0.",
		wide:         24,
		narrow:       28,
		single:       32,
		destinations: []string{"198.51.100.0/24", "198.51.0.0/16", "10.8.0.0/15", "0.0.0.0/0", "224.0.0.0/4", "224.0.0.0/3"},
		otherHop:     "0.0.0.0",
		peers:        []string{"10.9.0.14", "10.9.0.200", "10.8.0.14", "198.51.100.5", "198.51.7.5", "169.254.7.7", "239.255.255.250", "255.255.255.255"},
	}
	routesIPv6 = routeFamily{
		lan:          "fd09::",
		secondLAN:    "fd08::",
		wide:         64,
		narrow:       124,
		single:       128,
		destinations: []string{"2001:db8:1::/48", "2001:db8::/32", "fd08::/15", "::/0"},
		otherHop:     "fe80::1",
		peers:        []string{"fd09::e", "fd09::200", "fd08::e", "2001:db8:1::5", "2001:db8:2::5", "ff05::c"},
	}
)

// networkDraw collects the parts of a random network, as elements of JSON lists.
type networkDraw struct {
	*rand.Rand
	ipamType                          string
	ranges, routes, ips, defaultRoute []string
}

func drawOne[T any](rng *rand.Rand, values ...T) T { return values[rng.IntN(len(values))] }

func (d *networkDraw) oneIn(n int) bool { return d.IntN(n) == 0 }

func (d *networkDraw) addRange(lan string, bits int) {
	gateway := drawOne(d.Rand, "", `,"gateway":"`+lan+`1"`)
	switch {
	case d.ipamType == "static":
		d.ranges = append(d.ranges, fmt.Sprintf(`{"address":"%s5/%d"%s}`, lan, bits, gateway))
	case d.ipamType == "host-local" || d.oneIn(3):
		d.ranges = append(d.ranges, fmt.Sprintf(`[{"subnet":"%s0/%d"%s}]`, lan, bits, gateway))
	default:
		d.ranges = append(d.ranges, fmt.Sprintf(`[{"range":"%s4-%[1]s6/%d"%s}]`, lan, bits, gateway))
	}
}

func (d *networkDraw) addFamily(f routeFamily) {
	bits := drawOne(d.Rand, f.wide, f.narrow)
	if d.ipamType == "static" && d.oneIn(6) {
		bits = f.single
	}
	d.addRange(f.lan, bits)
	if d.oneIn(6) {
		d.addRange(f.secondLAN, f.wide)
	}
	if d.oneIn(3) {
		d.ips = append(d.ips, fmt.Sprintf(`"%s%d/%d"`, f.lan, drawOne(d.Rand, 5, 9), drawOne(d.Rand, bits, f.wide)))
	}
	if d.oneIn(6) {
		d.defaultRoute = append(d.defaultRoute, `"`+f.lan+`1"`)
	}
	for _, dst := range f.destinations {
		if d.oneIn(3) && (!strings.HasSuffix(dst, "/0") || d.oneIn(2)) { // a default route leaves most peers unchecked
			gw := drawOne(d.Rand, "", "", `,"gw":"`+f.lan+`1"`, `,"gw":"`+f.otherHop+`"`)
			if d.oneIn(8) {
				gw += drawOne(d.Rand, `,"table":100`, `,"table":254`, `,"priority":2000`)
			}
			d.routes = append(d.routes, fmt.Sprintf(`{"dst":%q%s}`, dst, gw))
		}
	}
}

// listKey returns a further key of a JSON object, or "" for an empty list.
func listKey(key string, elements []string) string {
	if len(elements) == 0 {
		return ""
	}
	return fmt.Sprintf(",%q:[%s]", key, strings.Join(elements, ","))
}

func (d *networkDraw) ipam() string {
	keys := listKey("routes", d.routes)
	switch d.ipamType {
	case "static":
		keys += listKey("addresses", d.ranges) + drawOne(d.Rand, "", `,"gateway":"10.9.0.1"`)
	case "host-local":
		keys += listKey("ranges", d.ranges) + `,"dataDir":"$DIR/ipam"`
	default:
		keys += listKey("ranges", d.ranges) + `,"network_name":"$NAME"` + drawOne(d.Rand, "", "", `,"gateway":"10.9.0.1"`)
	}
	return fmt.Sprintf(`{"type":%q%s}`, d.ipamType, keys)
}

// drawNetworks returns a pod's networks. The plugins refuse some of them.
func drawNetworks(rng *rand.Rand) []routedNetwork {
	const (
		macvlan = `"type":"macvlan","master":"lan0"`
		bridge  = `"type":"bridge","bridge":"routes0"`
		sbr     = `,{"type":"sbr"}`
	)

	d := networkDraw{Rand: rng, ipamType: drawOne(rng, "static", "host-local", "weft-ipam")}
	for _, f := range drawOne(rng, []routeFamily{routesIPv4}, []routeFamily{routesIPv6}, []routeFamily{routesIPv4, routesIPv6}) {
		d.addFamily(f)
	}

	plugin := macvlan
	if d.oneIn(4) {
		plugin = drawOne(rng, bridge, bridge+`,"isGateway":true`, bridge+`,"isDefaultGateway":true`, `"type":"ptp"`)
	}
	chained := ""
	if d.oneIn(3) {
		chained = drawOne(rng, sbr, sbr, sbr, `,{"type":"sbr","addSourceHints":true}`, `,{"type":"sbr","gateways":["10.9.0.1"]}`, `,{"type":"sbr","table":100}`)
	}

	networks := []routedNetwork{{
		plugins: `{` + plugin + `,"capabilities":{"ips":true},"ipam":` + d.ipam() + `}` + chained,
		request: listKey("ips", d.ips) + listKey("default-route", d.defaultRoute),
	}}
	if d.oneIn(5) {
		networks = append(networks, routedNetwork{
			plugins: fmt.Sprintf(`{%s,"ipam":{"type":"static","addresses":[{"address":"10.7.0.5/24","gateway":"10.7.0.1"}],"routes":[{"dst":%q}]}}`,
				macvlan, drawOne(rng, routesIPv4.destinations...)),
			request: drawOne(rng, "", "", `,"default-route":["10.7.0.1"]`),
		})
	}
	return networks
}
