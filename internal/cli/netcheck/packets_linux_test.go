// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package netcheck

import (
	"context"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"github.com/weftnet/weft/internal/eventually"
	"github.com/weftnet/weft/internal/host/kernel/kerneltest"
)

func TestMain(m *testing.M) { os.Exit(kerneltest.Main(m)) }

// run runs a command with one line of input for each of lines.
func run(t *testing.T, command string, lines ...string) {
	t.Helper()
	args := strings.Fields(command)
	cmd := exec.Command(args[0], args[1:]...)
	cmd.Stdin = strings.NewReader(strings.Join(lines, "\n"))
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("run %s: %v\n%s", command, err, out)
	}
}

// The router drops every IPv4 packet that it would send, including ICMP, and still answers ARP.
func TestGateways(t *testing.T) {
	kerneltest.NeedIP(t)
	router := kerneltest.Netns(t)
	run(t, "ip -batch -", "link set lo up", "link add probe0 up type veth peer eth0 netns "+router.Path(),
		"address add 192.0.2.10/24 dev probe0", "address add 2001:db8::10/64 dev probe0 nodad")
	t.Cleanup(func() { run(t, "ip link delete probe0") })
	run(t, "nsenter --net="+router.Path()+" ip -batch -", "link set eth0 up", "address add 192.0.2.1/24 dev eth0", "address add 2001:db8::1/64 dev eth0 nodad",
		"rule add iif lo blackhole")
	run(t, "ip -batch -", "route add 198.51.100.0/24 via 192.0.2.1", "route add 203.0.113.0/24 via 192.0.2.2 table 100",
		"route add 2001:db8:1::/64 via 2001:db8::1", "route add 2001:db8:2::/64 via 2001:db8::2")

	ip := netip.MustParseAddr
	gateways := func() []Gateway {
		ctx, cancel := context.WithTimeout(t.Context(), replyTimeout)
		defer cancel()
		got, err := Gateways(ctx, "probe0", []netip.Addr{ip("192.0.2.1"), ip("192.0.2.3")})
		if err != nil {
			t.Fatal(err)
		}
		return got
	}
	want := []Gateway{
		{IP: ip("192.0.2.1"), Routed: true, Answers: true},
		{IP: ip("192.0.2.2"), Routed: true},
		{IP: ip("192.0.2.3")},
		{IP: ip("2001:db8::1"), Routed: true, Answers: true},
		{IP: ip("2001:db8::2"), Routed: true},
	}
	eventually.True(t, "only the router's addresses to answer", func() bool { return slices.Equal(gateways(), want) })

	run(t, "ip -batch -", "link set probe0 arp off", "neighbour flush dev probe0 nud all")
	if got := gateways(); len(got) > 0 {
		t.Errorf("got %+v on a link without ARP, want no result", got)
	}
}

func TestLoopback(t *testing.T) {
	kerneltest.Need(t)
	kerneltest.LoopbackUp(t)
	link, err := Describe("lo")
	if err != nil {
		t.Fatal(err)
	}
	conn, err := Listen(t.Context(), "lo", 0)
	if err != nil {
		t.Fatal(err)
	}
	go Reply(t.Context(), conn, "token")
	client, err := Listen(t.Context(), "lo", 0)
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	for _, ip := range link.IPs {
		address := netip.AddrPortFrom(ip, uint16(conn.LocalAddr().(*net.UDPAddr).Port))
		eventually.True(t, "a full-size packet to reach "+ip.String(), func() bool {
			sizes, err := Measure(t.Context(), "lo", []Target{{address, "token"}})
			return err == nil && sizes[0] == min(link.MTU, maxPacket)
		})
		if exchange(client, Target{address, "other"}, minPacket, 1) {
			t.Error("a request for another pod was answered")
		}
	}
}

func TestNeighboursOfUnreachableTargets(t *testing.T) {
	kerneltest.NeedIP(t)
	peer := kerneltest.Netns(t)
	run(t, "ip -batch -", "link add probe0 up type veth peer eth0 netns "+peer.Path(), "address add 192.0.2.10/24 dev probe0")
	t.Cleanup(func() { run(t, "ip link delete probe0") })
	run(t, "nsenter --net="+peer.Path()+" ip -batch -", "link set eth0 up", "address add 192.0.2.1/24 dev eth0")
	run(t, "ip route add 198.51.100.0/24 via 192.0.2.1")
	var targets []Target
	for _, ip := range []string{"192.0.2.1", "192.0.2.2", "192.0.2.3", "198.51.100.1", "192.0.2.1"} {
		targets = append(targets, Target{Address: netip.AddrPortFrom(netip.MustParseAddr(ip), Port)})
	}
	eventually.True(t, "an answer, a request, silence, no entry and a kept size", func() bool {
		run(t, "ip neighbour replace 192.0.2.2 lladdr 02:00:00:00:00:02 nud stale dev probe0") // as a request leaves it
		ctx, cancel := context.WithTimeout(t.Context(), replyTimeout)
		defer cancel()
		sizes := []int{0, 0, 0, 0, 1500}
		return addNeighbours(ctx, "probe0", targets, sizes) == nil && slices.Equal(sizes, []int{answersCode, heardCode, silentCode, 0, 1500})
	})
}
