// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package handover_test

import (
	"fmt"
	"net"
	"net/netip"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/weftnet/weft/api/v2alpha1"
	"github.com/weftnet/weft/internal/dra/device"
	"github.com/weftnet/weft/internal/dra/handover"
	"github.com/weftnet/weft/internal/eventually"
	"github.com/weftnet/weft/internal/host/kernel"
	"github.com/weftnet/weft/internal/host/kernel/kerneltest"
)

const railCount = 8

// railPod is a pod whose links net0 to net7 lead to peer1 to peer8.
type railPod struct {
	*real
	ns    *kernel.Netns
	links []handover.AttachedLink
}

func newRailPod(t *testing.T, configure func(rail int, row *device.Allocation)) *railPod {
	t.Helper()
	p := &railPod{real: newReal(t, railCount), ns: kerneltest.Netns(t)}
	for rail, row := range p.rows {
		configure(rail, &row)
		p.store.Put(row)
		p.onPeer(t, fmt.Sprintf("link set peer%d up", rail+1))
	}
	var err error
	p.links, err = p.h.Attach(t.Context(), sandboxAt("s1", p.ns.Path()))
	check(t, err)
	return p
}

func (p *railPod) ip(t *testing.T, command string) string {
	t.Helper()
	out, err := exec.Command("nsenter", append([]string{"--net=" + p.ns.Path(), "ip"}, strings.Fields(command)...)...).CombinedOutput()
	if err != nil {
		t.Fatalf("ip %s: %v: %s", command, err, out)
	}
	return string(out)
}

// wantDelivery sends from an address of the pod, with a socket that is bound to podLink unless that is empty.
// The packet must arrive on peerLink.
func (p *railPod) wantDelivery(t *testing.T, from netip.Addr, podLink string, to netip.Addr, peerLink string) {
	t.Helper()
	server := netip.AddrPortFrom(to, 9)
	eventually.NoError(t, fmt.Sprintf("a packet from %s to arrive on %s", from, peerLink), func() error {
		receiver, err := p.peers.ListenUDP(t.Context(), peerLink, server)
		if err != nil {
			return err
		}
		defer receiver.Close()
		sender, err := p.ns.ListenUDP(t.Context(), podLink, netip.AddrPortFrom(from, 0))
		if err != nil {
			return err
		}
		defer sender.Close()
		if _, err := sender.WriteTo([]byte{0}, net.UDPAddrFromAddrPort(server)); err != nil {
			return err
		}
		check(t, receiver.SetReadDeadline(time.Now().Add(200*time.Millisecond)))
		_, _, err = receiver.ReadFrom(make([]byte, 1))
		return err
	})
}

func TestEveryRailKeepsItsRouteAndCarriesItsOwnTraffic(t *testing.T) {
	const v4, v6 = "10.1.%d.%d/24", "fd01:%d::%d/64"
	for _, c := range []struct{ subnet, destination, remote, wildcard string }{
		{v4, "10.0.0.0/8", "10.9.0.1", "0.0.0.0"},
		{v4, "0.0.0.0/0", "10.9.0.1", "0.0.0.0"},
		{v6, "fd00::/8", "fd09::1", "::"},
		{v6, "::/0", "fd09::1", "::"},
	} {
		t.Run(c.destination, func(t *testing.T) {
			own := func(rail int) netip.Prefix { return netip.MustParsePrefix(fmt.Sprintf(c.subnet, rail+1, 2)) }
			gateway := func(rail int) netip.Prefix { return netip.MustParsePrefix(fmt.Sprintf(c.subnet, rail+1, 1)) }
			destination := netip.MustParsePrefix(c.destination)

			p := newRailPod(t, func(rail int, row *device.Allocation) {
				row.Addrs = []netip.Prefix{own(rail)}
				row.Routes = []kernel.StaticRoute{{Destination: destination, Gateway: gateway(rail).Addr()}}
			})
			p.onPeer(t, "link set lo up", "address add "+c.remote+" dev lo")
			for rail := range railCount {
				p.onPeer(t, fmt.Sprintf("address add %s dev peer%d nodad", gateway(rail), rail+1))
			}
			remote := netip.MustParseAddr(c.remote)

			main := p.ip(t, "-4 route") + p.ip(t, "-6 route")
			for rail := range railCount {
				link, peer := fmt.Sprint("net", rail), fmt.Sprint("peer", rail+1)
				if want := fmt.Sprintf("via %s dev %s", gateway(rail).Addr(), link); destination.Bits() > 0 && !strings.Contains(main, want) {
					t.Errorf("want a route %s in:\n%s", want, main)
				}
				p.wantDelivery(t, own(rail).Addr(), "", remote, peer)
				p.wantDelivery(t, netip.MustParseAddr(c.wildcard), link, remote, peer)
				// The main table has a more specific route to the next rail's subnet.
				p.wantDelivery(t, own(rail).Addr(), "", gateway((rail+1)%railCount).Addr(), peer)
			}
		})
	}
}

// The sysctls are those of docs/guides/dra.md.
func TestRailsInOneSubnetAnswerOnlyForTheirOwnAddress(t *testing.T) {
	own := func(rail int) []netip.Prefix {
		return []netip.Prefix{netip.MustParsePrefix(fmt.Sprintf("10.1.0.1%d/24", rail)), netip.MustParsePrefix(fmt.Sprintf("fd01::1%d/64", rail))}
	}
	sysctls, err := v2alpha1.ParseParameters([]byte(`{"interfaceSysctlIPv4": {"arp_ignore": "1", "arp_announce": "2"}}`))
	check(t, err)
	p := newRailPod(t, func(rail int, row *device.Allocation) {
		row.Addrs = own(rail)
		row.Config.InterfaceSysctlIPv4 = sysctls.InterfaceSysctlIPv4
	})
	p.onPeer(t, "link add lan address 02:00:00:00:00:02 up type bridge mcast_snooping 0",
		"address add 10.1.0.1/24 dev lan", "address add fd01::1/64 dev lan nodad")
	for rail := range railCount {
		p.onPeer(t, fmt.Sprintf("link set peer%d master lan", rail+1))
	}
	for rail, link := range p.links {
		for _, address := range own(rail) {
			other := address.Masked().Addr().Next()
			p.wantDelivery(t, address.Addr(), "", other, "lan")
			if got := p.ip(t, fmt.Sprintf("route get %s from %s", other, address.Addr())); !strings.Contains(got, " dev "+link.IfName+" ") {
				t.Errorf("got the route %s, want one through %s", got, link.IfName)
			}
			if got := p.resolve(t, address.Addr()); !strings.Contains(got, link.MAC) {
				t.Errorf("got the neighbour %s, want the MAC %s of %s", got, link.MAC, link.IfName)
			}
		}
	}
}

// resolve makes the other host ask for an address, and returns its neighbour entry.
func (p *railPod) resolve(t *testing.T, addr netip.Addr) (entry string) {
	t.Helper()
	p.onPeer(t, "neighbour flush dev lan", "neighbour replace "+addr.String()+" dev lan use")
	eventually.True(t, "an answer for "+addr.String(), func() bool {
		entry = p.onPeer(t, "neighbour show "+addr.String())
		return strings.Contains(entry, "lladdr")
	})
	return entry
}

func TestDevicesWithNothingInCommonGetNoRules(t *testing.T) {
	p := newRailPod(t, func(rail int, row *device.Allocation) {
		row.Config.IPv4Addr = fmt.Sprintf("10.1.%d.2/24", rail)
		row.Routes = []kernel.StaticRoute{{Destination: netip.MustParsePrefix(fmt.Sprintf("10.2.%d.0/24", rail))}}
	})
	if got := p.ip(t, "rule"); strings.Count(got, "\n") != 3 {
		t.Errorf("want only the kernel's three rules, got:\n%s", got)
	}
}

func TestPodStartsWithoutPolicyRouting(t *testing.T) {
	r := newRig(t)
	r.prepare(device.Dummy, `{"Name":"dummy0"}`, "c1", "p1", v2alpha1.DeviceConfig{IPv4Addr: "192.0.2.10/24"})
	r.kernel.Fail("Configure", kernel.ErrNoRules)
	s, _ := r.sandbox("s1")
	_, err := r.h.Attach(t.Context(), s)
	check(t, err)
}
