// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package plugin_test

import (
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"golang.org/x/sys/unix"

	"github.com/weftnet/weft/internal/cni/plan"
	"github.com/weftnet/weft/internal/cni/protocol/apply"
	"github.com/weftnet/weft/internal/eventually"
	"github.com/weftnet/weft/internal/host/kernel"
	"github.com/weftnet/weft/internal/host/kernel/kerneltest"
)

// advertisingFixture has a router at fe80::1 that advertises the node's prefix. The node probes from its address
// in that prefix. vpn is another gateway to the outside address, at fe80::9 and 2001:db8:1::9.
type advertisingFixture struct {
	*trafficFixture
	vpn *kernel.Netns
}

// preference is the flags byte of a router advertisement.
type preference byte

const (
	mediumPreference preference = 0
	highPreference   preference = 8
)

func newAdvertising(t *testing.T) *advertisingFixture {
	t.Helper()
	f := &advertisingFixture{trafficFixture: newTraffic(t, "bridge"), vpn: kerneltest.Netns(t)}
	f.sh(f.router, `echo 1 >/proc/sys/net/ipv6/conf/all/forwarding; ip addr add fe80::1/64 dev lan
		ip link add vpn link lan netns `+f.vpn.Path()+` type macvlan mode bridge`)
	f.sh(f.vpn, `echo 1 >/proc/sys/net/ipv6/conf/all/forwarding; ip link set lo up; ip link set vpn up
		for a in fe80::9/64 2001:db8::9/64 2001:db8:1::9/64 2001:db8:ff::1; do ip addr add $a dev vpn nodad; done`)
	f.echo(f.vpn)
	f.sh(f.host, `echo 0 >/proc/sys/net/ipv6/conf/lan0/accept_ra
		ip link add routed0 up type bridge; ip route add fd01::2 dev routed0 src 2001:db8::10`)
	f.conf["delegates"] = []any{f.bridge("defnet", "routed0", "10.1.0.0/24", "fd01::/64")}
	f.agent.Network("bare", `{"cniVersion":"1.0.0","name":"bare","type":"macvlan","master":"lan0"}`)
	f.agent.Network("apart", `{"cniVersion":"1.0.0","name":"apart","type":"macvlan","master":"pods0"}`)
	return f
}

// advertise returns when each of the pod's links has processed an advertisement.
func (f *advertisingFixture) advertise(pref preference, links ...string) {
	f.t.Helper()
	for _, link := range links {
		heard := func() string { return f.sh(f.ns, "grep InRouterAdvertisements /proc/net/dev_snmp6/"+link) }
		for range 2 { // the kernel counts a message before it acts on it
			before := heard()
			eventually.NoError(f.t, "an advertisement on "+link, func() (err error) {
				f.in(f.router, func() { err = sendAdvertisement(pref) })
				if err == nil && heard() == before {
					return fmt.Errorf("still %s", before)
				}
				return err
			})
		}
	}
	eventually.True(f.t, "usable addresses", func() bool { return f.sh(f.ns, "ip -6 addr show tentative") == "" })
}

// sendAdvertisement offers a default route and 2001:db8::/64 for SLAAC, for about an hour (RFC 4861, 4.2 and 4.6.2).
func sendAdvertisement(pref preference) error {
	header := [16]byte{0: 134, 5: byte(pref), 6: 14}
	prefixOption := [16]byte{0: 3, 1: 4, 2: 64, 3: 0xc0, 6: 14, 10: 14}
	message := slices.Concat(header[:], prefixOption[:], net.ParseIP("2001:db8::"))
	lan, err := net.InterfaceByName("lan")
	if err != nil {
		return err
	}
	onLAN := func(addr string) unix.Sockaddr {
		return &unix.SockaddrInet6{Addr: netip.MustParseAddr(addr).As16(), ZoneId: uint32(lan.Index)}
	}
	fd, err := unix.Socket(unix.AF_INET6, unix.SOCK_RAW|unix.SOCK_CLOEXEC, unix.IPPROTO_ICMPV6)
	if err != nil {
		return err
	}
	defer unix.Close(fd)
	if err := unix.SetsockoptInt(fd, unix.IPPROTO_IPV6, unix.IPV6_MULTICAST_HOPS, 255); err != nil {
		return err
	}
	if err := unix.Bind(fd, onLAN("fe80::1")); err != nil {
		return err
	}
	return unix.Sendto(fd, message, 0, onLAN("ff02::1"))
}

func (f *advertisingFixture) probe() []flow { return []flow{{"a probe", f.host, "", podAddrs()[1]}} }

// leavesBy checks where the pod's connection to the outside address arrives, and returns its source.
func (f *advertisingFixture) leavesBy(want *kernel.Netns) (source string) {
	f.t.Helper()
	conns := f.connect([]flow{{"the outside", f.ns, "", outsideAddrs()[1]}})
	f.wantAlive(conns)
	local := conns[0].LocalAddr().(*net.TCPAddr)
	if got, _ := f.acceptedIn.Load(local.String()); got != want {
		f.t.Fatalf("the connection from %s took the wrong gateway:\n%s", local, f.sh(f.ns, "ip -6 route"))
	}
	return local.IP.String()
}

func (f *advertisingFixture) loseAndRepair(link string) {
	f.t.Helper()
	f.sh(f.ns, "ip link del "+link)
	f.repair(f.lost(link), apply.Done, "")
}

// selection requests a network, with a default-route if there is a gateway.
func selection(network, link, gateway string) string {
	if gateway == "" {
		return fmt.Sprintf(`{"name":%q,"interface":%q}`, network, link)
	}
	return fmt.Sprintf(`{"name":%q,"interface":%q,"default-route":[%q]}`, network, link, gateway)
}

func selections(all ...string) string { return "[" + strings.Join(all, ",") + "]" }

func TestProbesSurviveAnAdvertisement(t *testing.T) {
	f := newAdvertising(t)
	f.agent.Ask("bare")
	f.ok("ADD")
	const added = `nft list ruleset; for v in -4 -6; do ip $v rule; ip $v route; done | grep 9479 || true`
	if diff := cmp.Diff("32765:\tfrom fd01::2 to 2001:db8::10 lookup 9479\n", f.sh(f.ns, added)); diff != "" {
		t.Errorf("nftables, rules and main routes (-want +got):\n%s", diff)
	}
	open := f.connect(f.probe())
	for _, pref := range []preference{mediumPreference, highPreference} {
		f.advertise(pref, "net1")
		f.wantAlive(open)
		f.connect(f.probe())
		f.connect([]flow{{"the LAN, which answers only a SLAAC address", f.ns, "", "2001:db8::1"}})
		f.loseAndRepair("net1")
	}
	f.hotPlug(f.agent, "", 0)
	f.wantAlive(open)
	if got := f.routing(); strings.Contains(got, "9479") {
		t.Errorf("want no rule or route of Weft after detaching:\n%s", got)
	}
	f.hotPlug(f.agent, "bare", 0)
	f.advertise(mediumPreference, "net1")
	f.wantAlive(open)
}

// This also shows that the advertisement really takes the route to the node.
func TestRuleForTheNodeCanBeTurnedOff(t *testing.T) {
	for name, turnOff := range map[string]func(*advertisingFixture){
		"setting":    func(f *advertisingFixture) { f.conf["keepPrimaryRoutes"] = false },
		"annotation": func(f *advertisingFixture) { f.agent.Report(map[string]string{plan.KeepPrimaryAnnotation: "false"}) },
	} {
		t.Run(name, func(t *testing.T) {
			f := newAdvertising(t)
			turnOff(f)
			f.agent.Ask("bare")
			f.ok("ADD")
			f.connect(f.probe())
			f.advertise(mediumPreference, "net1")
			if conn, err := f.dial(f.probe()[0]); err == nil {
				_ = conn.Close()
				t.Errorf("the probe works, want it to fail:\n%s", f.routing())
			}
		})
	}
}

func TestPodsThatNoAdvertisementCutsOffGetNoRule(t *testing.T) {
	for name, change := range map[string]func(*advertisingFixture){
		"another segment":        func(f *advertisingFixture) { f.agent.Ask("apart") },
		"no primary IPv6":        (*advertisingFixture).withoutPrimaryIPv6,
		"advertisements ignored": func(f *advertisingFixture) { f.sh(f.ns, "echo 0 >/proc/sys/net/ipv6/conf/default/accept_ra") },
		"probes from the bridge": func(f *advertisingFixture) { f.sh(f.host, "ip route del fd01::2") },
	} {
		t.Run(name, func(t *testing.T) {
			f := newAdvertising(t)
			f.agent.Ask("bare")
			change(f)
			f.ok("ADD")
			if got := f.routing(); strings.Contains(got, "9479") || strings.Contains(got, "weft") {
				t.Errorf("want no rule or route of Weft:\n%s", got)
			}
		})
	}
}

func (f *advertisingFixture) withoutPrimaryIPv6() {
	f.conf["delegates"] = []any{f.bridge("defnet", "routed0", "10.1.0.0/24")}
}

func TestRuleForTheNodeKeepsALostNetworksProtection(t *testing.T) {
	f := newAdvertising(t)
	vpn := selection("other", "vpn", "2001:db8:1::9")
	f.agent.Ask(selections(vpn))
	f.ok("ADD")
	f.sh(f.ns, "ip link del vpn")
	f.hotPlug(f.agent, selections(vpn, selection("bare", "lan", "")), 0)
	f.repair(f.lost("vpn"), apply.Done, "")
	f.connect(f.primaryFlows())
}

func TestLinkLocalGatewayAllowsSLAAC(t *testing.T) {
	f := newAdvertising(t)
	f.agent.Ask(selections(selection("bare", "lan", "fe80::1")))
	f.ok("ADD")
	f.advertise(mediumPreference, "lan")
	source := f.leavesBy(f.router)
	if !strings.HasPrefix(source, "2001:db8::") {
		t.Errorf("the pod sends from %s, want a SLAAC address", source)
	}
	f.loseAndRepair("lan")
	f.advertise(mediumPreference, "lan")
	if got := f.leavesBy(f.router); got != source {
		t.Errorf("after the repair, the pod sends from %s, want %s", got, source)
	}
	f.ok("CHECK")
}

func TestLinkLocalGatewayKeepsTheAssignedSource(t *testing.T) {
	f := newAdvertising(t)
	f.agent.Ask(selections(selection("nodelan", "lan", "fe80::1")))
	f.ok("ADD")
	f.advertise(mediumPreference, "lan")
	if got := f.leavesBy(f.router); got != "2001:db8::50" {
		t.Errorf("the pod sends from %s, want the address from IPAM, which policies match", got)
	}
}

func TestRequestedGatewayWinsOverAHighPreference(t *testing.T) {
	for network, gateway := range map[string]string{"other": "2001:db8:1::9", "bare": "fe80::9", "nodelan": "fe80::9"} {
		t.Run(network, func(t *testing.T) {
			f := newAdvertising(t)
			vpn, lan := selection(network, "vpn", gateway), selection("bare", "lan", "")
			stillWins := func(links ...string) {
				t.Helper()
				f.advertise(highPreference, links...)
				f.leavesBy(f.vpn)
			}
			f.agent.Ask(selections(vpn))
			f.ok("ADD")
			stillWins("vpn")
			f.hotPlug(f.agent, selections(vpn, lan), 0)
			stillWins("vpn", "lan")

			// Another network takes the default route, and gives it back.
			f.hotPlug(f.agent, selections(selection(network, "vpn", ""), lan, selection("apart", "apart", "fe80::2")), 0)
			f.hotPlug(f.agent, selections(vpn, lan), 0)
			stillWins("vpn", "lan")
			f.loseAndRepair("vpn")
			stillWins("vpn", "lan")

			// This time the advertisement comes before the request.
			f.hotPlug(f.agent, selections(lan), 0)
			f.advertise(highPreference, "lan")
			f.hotPlug(f.agent, selections(vpn, lan), 0)
			stillWins("vpn", "lan")
		})
	}
}

func TestUnplugReturnsTheDefaultRouteToThePrimaryNetwork(t *testing.T) {
	f := newAdvertising(t)
	vpn, lan := selection("other", "vpn", "2001:db8:1::9"), selection("bare", "lan", "")
	f.agent.Ask(selections(lan))
	f.ok("ADD")
	for _, repaired := range []bool{false, true} {
		f.advertise(mediumPreference, "lan")
		f.hotPlug(f.agent, selections(lan, vpn), 0)
		if repaired {
			f.loseAndRepair("vpn")
		}
		f.hotPlug(f.agent, selections(lan), 0)
		f.advertise(mediumPreference, "lan")
		f.leavesBy(f.cluster)
	}
}

func TestSidecarReplacesTheRequestedIPv6Route(t *testing.T) {
	for name, tt := range map[string]struct {
		network, gateway string
		pref             preference
		early            bool // another link has an advertised route before the request
	}{
		"global gateway":      {network: "other", gateway: "2001:db8:1::1", pref: highPreference},
		"SLAAC":               {network: "bare", gateway: "fe80::1", pref: highPreference},
		"link-local and IPAM": {network: "other", gateway: "fe80::1"},
		"advertised before":   {network: "other", gateway: "2001:db8:1::1", early: true},
	} {
		t.Run(name, func(t *testing.T) {
			f := newAdvertising(t)
			f.ok("ADD")
			var asked []string
			if tt.early {
				asked = append(asked, selection("bare", "early", ""))
				f.hotPlug(f.agent, selections(asked...), 0)
				f.advertise(tt.pref, "early")
			}
			asked = append(asked, selection(tt.network, "lan", tt.gateway))
			f.hotPlug(f.agent, selections(asked...), 0)
			f.advertise(tt.pref, "lan")
			f.leavesBy(f.router)
			f.sh(f.ns, "ip route replace default via fe80::9 dev lan")
			f.advertise(tt.pref, "lan")
			f.leavesBy(f.vpn)
		})
	}
}

// A slow plugin lets the advertisement arrive before Weft sets the route.
func TestDefaultRouteAfterTheLinksOwnAdvertisement(t *testing.T) {
	for _, network := range []string{"bare", "other"} {
		t.Run(network, func(t *testing.T) {
			f := newAdvertising(t)
			if network == "bare" {
				f.withoutPrimaryIPv6()
			}
			f.agent.Ask(network)
			f.ok("ADD")
			f.advertise(highPreference, "net1")
			if err := f.ns.SetDefaultRoute("net1", netip.MustParseAddr("fe80::1")); err != nil {
				t.Fatal(err)
			}
			f.leavesBy(f.router)
			f.sh(f.ns, "ip route replace default via fe80::9 dev net1")
			f.leavesBy(f.vpn)
			f.advertise(highPreference, "net1")
			f.leavesBy(f.vpn)
		})
	}
}
