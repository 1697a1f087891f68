// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package agent_test

import (
	"fmt"
	"net/netip"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/weftnet/weft/internal/host/kernel"
	"github.com/weftnet/weft/internal/host/kernel/kerneltest"
	"github.com/weftnet/weft/test/binaries"
)

// remedyCase is a macvlan network on which packets from the pod do not reach a peer.
type remedyCase struct {
	name, ipam, chained, request string
	peer                         string
	replies                      bool // the peer opens the connection
	says                         string

	// The remaining fields carry out the remedy.
	edit           []string // pairs of old and new text in the network
	onNode         string   // a script
	binds, selects bool     // the program binds to net1's address, or selects that interface
}

func remedyCases() []remedyCase {
	const (
		ranged     = `"type":"weft-ipam","network_name":"$NAME","range":"10.9.0.20-10.9.0.29/24"`
		gateway    = ranged + `,"gateway":"10.9.0.1"`
		static     = `"type":"static","gateway":"10.9.0.1"`
		requested  = `,"ips":["10.9.0.20/24"]`
		sbr        = `,{"type":"sbr"}`
		near       = "10.9.0.200"
		far        = "198.51.100.5"
		ssdp       = "239.255.255.250"
		route      = `{"dst": "SUBNET", "gw": "ROUTER"}`
		groupRoute = `{"dst": "224.0.0.0/3", "gw": "0.0.0.0"}`
	)
	add := func(route string, values ...string) []string {
		return []string{`"ipam":{`, `"ipam":{"routes":[` + strings.NewReplacer(values...).Replace(route) + `],`}
	}
	addFar := add(route, "SUBNET", "198.51.100.0/24", "ROUTER", "10.9.0.1")

	return []remedyCase{
		{name: "a distant server", ipam: gateway, peer: far, says: route, edit: addFar},
		{name: "a server that may be a Service", ipam: gateway, peer: far, says: "Add no route for a Service's cluster IP", edit: addFar},
		{name: "a distant client", ipam: static, request: requested, peer: far, replies: true, says: route, edit: addFar},
		{name: "sbr without a gateway", ipam: ranged, chained: sbr, peer: far, replies: true, says: route, edit: addFar},
		{
			name: "a distant IPv6 client", ipam: `"type":"static"`, request: `,"ips":["fd09::20/64"]`, peer: "2001:db8::5", replies: true,
			says: route, edit: add(route, "SUBNET", "2001:db8::/64", "ROUTER", "fd09::1"),
		},
		{
			name: "a narrow range", ipam: strings.Replace(ranged, "/24", "/28", 1), peer: near,
			says: "if 10.9.0.16/28 is not the LAN's subnet", edit: []string{"/28", "/24"},
		},
		{
			name: "another LAN's subnet", ipam: `"type":"host-local","dataDir":"$DIR/ipam","subnet":"192.0.2.0/24"`, peer: near, replies: true,
			says: "if 192.0.2.0/24 is not the LAN's subnet", edit: []string{"192.0.2.", "10.9.0."},
		},
		{
			name: "a single address", ipam: `"type":"static","addresses":[{"address":"10.9.0.20/32"}]`, peer: near,
			says: "give the address the prefix length", edit: []string{"/32", "/24"},
		},
		{
			name: "a route without a gateway", ipam: static + `,"routes":[{"dst":"198.51.100.0/24"}]`, request: requested, peer: far, replies: true,
			says: `set "gw": "ROUTER"`, edit: []string{`"dst"`, `"gw": "10.9.0.1","dst"`},
		},
		{name: "a client with sbr", ipam: gateway, chained: sbr, peer: far, says: "fix: sbr routes only", binds: true},
		{name: "a client with sbr and no gateway", ipam: ranged, chained: sbr, peer: far, says: "Also, sbr routes only", edit: addFar, binds: true},
		{name: "multicast", ipam: gateway, peer: ssdp, says: groupRoute, edit: add(groupRoute)},
		{name: "broadcast", ipam: gateway, peer: "255.255.255.255", says: groupRoute, edit: add(groupRoute)},
		{name: "multicast on a selected interface", ipam: gateway, peer: ssdp, says: "select the interface", selects: true},
		{name: "multicast on a selected interface with sbr", ipam: gateway, chained: sbr, peer: ssdp, says: "select the interface", selects: true},
		{name: "multicast with sbr", ipam: gateway, chained: sbr, peer: ssdp, says: "remove sbr and add " + groupRoute, edit: append(add(groupRoute), sbr, "")},
		{
			name: "multicast through a gateway", ipam: gateway + `,"routes":[{"dst":"224.0.0.0/4"}]`, peer: ssdp,
			says: `set "gw": "0.0.0.0"`, edit: []string{`"dst"`, `"gw": "0.0.0.0","dst"`},
		},
		{
			name: "the own node with a macvlan", ipam: static, request: requested, peer: routeNodeIP, replies: true, says: "its own macvlan interface",
			onNode: "ip link add link lan0 name routes0 up type macvlan mode bridge; cd /proc/sys/net/ipv4/conf/routes0; echo 1 >arp_filter; echo 2 >arp_announce; " +
				"ip address add 10.9.0.12/32 dev routes0; ip route add 10.9.0.20 dev routes0",
		},
		{
			name: "the own node with a bridge", ipam: ranged, peer: routeNodeIP, replies: true, says: "use a bridge network",
			edit:   []string{`"macvlan","master":"lan0"`, `"bridge","bridge":"routes0"`},
			onNode: "ip link add routes0 up type bridge; ip link set lan0 master routes0; ip address flush dev lan0; ip address add " + routeNodeIP + "/24 dev routes0",
		},
	}
}

// remedyRig has a LAN with a router, behind which are the distant peers, and with a device.
type remedyRig struct {
	*routeRig
	router, device, host *kernel.Netns
}

func newRemedyRig(t *testing.T, plugins string) *remedyRig {
	t.Helper()
	host, err := kernel.OpenNetns("/proc/thread-self/ns/net")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { host.Close() })
	r := &remedyRig{routeRig: newRouteRig(t, plugins, true), router: kerneltest.Netns(t), device: kerneltest.Netns(t), host: host}
	r.onHost("ip address add " + routeNodeIP + "/24 dev lan0; ip link set lan1 netns " + r.router.Path())
	// With arp_ignore, the addresses on lo are reachable only through the router's address.
	r.in(r.router, `echo 1 >/proc/sys/net/ipv4/conf/all/arp_ignore; ip link set lo up; ip link set lan1 up
		ip address add 10.9.0.1/24 dev lan1; ip address add fd09::1/64 dev lan1 nodad
		ip address add 198.51.100.5 dev lo; ip address add 2001:db8::5 dev lo
		ip link add link lan1 name eth0 netns `+r.device.Path()+` type macvlan`)
	r.in(r.device, "ip link set eth0 up; ip address add 10.9.0.200/24 dev eth0; ip address add 239.255.255.250/32 dev eth0 autojoin")
	return r
}

func (r *remedyRig) in(ns *kernel.Netns, script string) {
	r.t.Helper()
	r.run("nsenter", "--net="+ns.Path(), "sh", "-ec", script)
}

// arrives sends a packet from the pod to the case's peer.
func (r *remedyRig) arrives(p *routedPod, c remedyCase) bool {
	peer := netip.MustParseAddr(c.peer)
	at := r.router
	switch {
	case c.peer == routeNodeIP:
		at = r.host
	case isGroupAddress(peer) || strings.HasPrefix(c.peer, routesIPv4.lan):
		at = r.device
	}
	receiver := r.listen(at, "", wildcardLike(peer))
	defer receiver.Close()
	source := wildcardLike(peer)
	if c.replies || c.binds {
		source = r.addressesOf(p, "net1")[0].Addr()
	}
	link := ""
	if c.selects {
		link = "net1"
	}
	sender := r.listen(p.ns, link, source)
	defer sender.Close()
	sender.WriteToUDPAddrPort([]byte("x"), netip.AddrPortFrom(peer, boundTo(receiver).Port()))
	receiver.SetReadDeadline(time.Now().Add(50 * time.Millisecond))
	_, err := receiver.Read(make([]byte, 1))
	return err == nil
}

// startAndExplain returns the pod, and what weft explain traffic prints for it.
func (r *remedyRig) startAndExplain(plugins string, c remedyCase) (*routedPod, string) {
	p, err := r.startPod(routedNetwork{plugins, c.request})
	if err != nil {
		r.t.Fatal(err)
	}
	file := filepath.Join(r.dir, "all.yaml")
	r.write(file, p.running)
	ends := []string{p.name, c.peer}
	if c.replies {
		ends = []string{c.peer, p.name}
	}
	return p, r.run(filepath.Join(r.weft, "weft"), "explain", "traffic", ends[0], ends[1], "--port", "80/udp", "-f", file)
}

func (r *remedyRig) try(c remedyCase) {
	plugins := `{"type":"macvlan","master":"lan0","capabilities":{"ips":true},"ipam":{` + c.ipam + `}}` + c.chained
	p, out := r.startAndExplain(plugins, c)
	if !strings.Contains(out, "NO ROUTE") || !strings.Contains(out, c.says) {
		r.t.Errorf("%s: want the remedy %s, got\n%s", c.name, c.says, out)
	}
	if r.arrives(p, remedyCase{peer: c.peer, replies: c.replies}) {
		r.t.Errorf("%s: a packet arrives before the remedy", c.name)
	}
	r.del(p.name)

	r.onHost(c.onNode)
	p, out = r.startAndExplain(strings.NewReplacer(c.edit...).Replace(plugins), c)
	r.await(c.name+": a packet arrives after the remedy", func() bool { return r.arrives(p, c) })
	if visible := c.edit != nil && !c.binds; visible && (strings.Contains(out, "NO ROUTE") || strings.Contains(out, "the routes of")) {
		r.t.Errorf("%s: want a route after the remedy, got\n%s", c.name, out)
	}
	r.del(p.name)
	r.onHost("ip link del routes0 || true; ip address replace " + routeNodeIP + "/24 dev lan0")
}

func TestRouteRemediesLetPacketsArrive(t *testing.T) {
	withEachPluginVersion(t, func(t *testing.T, plugins string) {
		t.Helper()
		r := newRemedyRig(t, plugins)
		for _, c := range remedyCases() {
			r.try(c)
		}
	})
}

func TestExplainedRouteToTheOwnNodeAgreesWithKernel(t *testing.T) {
	const macvlan = `{"type":"macvlan","master":"lan0",%s"ipam":{"type":"static","addresses":[{"address":"10.9.0.20/24"}]%s}}`
	r := newRemedyRig(t, binaries.Plugins(t))
	r.onHost("ip address add 10.1.0.1/24 dev primary1") // the primary network's gateway
	toNode := remedyCase{peer: routeNodeIP}

	for name, c := range map[string]struct {
		keys, ipam string
		arrives    bool
	}{
		"by default":       {arrives: true},
		"vepa":             {keys: `"mode":"vepa",`},
		"a narrower route": {ipam: `,"routes":[{"dst":"10.9.0.8/29"}]`},
	} {
		p, out := r.startAndExplain(fmt.Sprintf(macvlan, c.keys, c.ipam), toNode)

		assert.Equal(t, c.arrives, strings.Contains(out, "sends the connection through eth0"), "%s: %s", name, out)
		assert.Equal(t, !c.arrives, strings.Contains(out, "NO ROUTE"), "%s: %s", name, out)
		r.await(name+": the kernel to agree", func() bool { return r.arrives(p, toNode) == c.arrives })
		r.del(p.name)
	}
}
