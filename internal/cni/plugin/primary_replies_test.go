// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package plugin_test

import (
	"bytes"
	"crypto/rand"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/weftnet/weft/internal/eventually"
	"github.com/weftnet/weft/internal/host/kernel"
)

// withMark returns a configuration for sockets that have a mark, or none for 0.
func withMark(mark int) *net.ListenConfig {
	return &net.ListenConfig{Control: func(_, _ string, raw syscall.RawConn) (err error) {
		_ = raw.Control(func(fd uintptr) { err = unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_MARK, mark) })
		return err
	}}
}

func (f *trafficFixture) listenPacket(ns *kernel.Netns, network, address string, mark int) (conn net.PacketConn) {
	f.t.Helper()
	var err error
	f.in(ns, func() { conn, err = withMark(mark).ListenPacket(f.t.Context(), network, address) })
	if err != nil {
		f.t.Fatal(err)
	}
	f.t.Cleanup(func() { _ = conn.Close() })
	return conn
}

func hostPort(addr string, port int) string { return net.JoinHostPort(addr, fmt.Sprint(port)) }

func (f *trafficFixture) listenUDP(ns *kernel.Netns, addr string, port int) net.PacketConn {
	f.t.Helper()
	return f.listenPacket(ns, "udp", hostPort(addr, port), 0)
}

// deliver repeats a datagram until it arrives. Earlier datagrams do not count.
func (f *trafficFixture) deliver(what string, from, to net.PacketConn) {
	f.t.Helper()
	sent := []byte(rand.Text())
	eventually.NoError(f.t, what+" from "+from.LocalAddr().String(), func() error {
		_, errWrite := from.WriteTo(sent, to.LocalAddr())
		return errors.Join(errWrite, await(to, func(got []byte) bool { return bytes.Equal(got, sent) }))
	})
}

// await reads until a packet is wanted, or until it is time to repeat the request.
func await(conn net.PacketConn, wanted func([]byte) bool) error {
	_ = conn.SetReadDeadline(time.Now().Add(300 * time.Millisecond))
	buffer := make([]byte, 100)
	for {
		size, _, err := conn.ReadFrom(buffer)
		if err != nil || wanted(buffer[:size]) {
			return err
		}
	}
}

// serve accepts connections in the pod, on a socket with a mark.
func (f *trafficFixture) serve(port, mark int) (l net.Listener) {
	f.t.Helper()
	var err error
	f.in(f.ns, func() { l, err = withMark(mark).Listen(f.t.Context(), "tcp", hostPort("", port)) })
	if err != nil {
		f.t.Fatal(err)
	}
	f.t.Cleanup(func() { _ = l.Close() })
	return l
}

// dialFrom connects between two addresses with ports, of which the first may be 0.
func (f *trafficFixture) dialFrom(ns *kernel.Netns, source, dest string) (conn net.Conn) {
	f.t.Helper()
	d := net.Dialer{Timeout: eventually.Timeout, LocalAddr: net.TCPAddrFromAddrPort(netip.MustParseAddrPort(source))}
	var err error
	f.in(ns, func() { conn, err = d.DialContext(f.t.Context(), "tcp", dest) })
	if err != nil {
		f.t.Fatalf("connect: %v\n%s", err, f.routing())
	}
	f.t.Cleanup(func() { _ = conn.Close() })
	return conn
}

// tracked returns how many connections the pod's kernel tracks.
func (f *trafficFixture) tracked() string {
	return strings.TrimSpace(f.sh(f.ns, "cat /proc/sys/net/netfilter/nf_conntrack_count 2>/dev/null || echo 0"))
}

// fill adds elements to one of the pod's sets until the kernel refuses more. format makes a key from an address.
func (f *trafficFixture) fill(set, format string) {
	f.t.Helper()
	const (
		capacity   = 1 << 17
		perCommand = 1 << 10 // without root, a transaction must fit a socket's default buffer
		reserve    = 16      // for what the set learns meanwhile from the fixture's own connections
	)
	add := func(first, end int) string {
		var keys []string
		for i := first; i < end; i++ {
			keys = append(keys, fmt.Sprintf(format+" timeout 1h", netip.AddrFrom4([4]byte{198, byte(18 + i>>16), byte(i >> 8), byte(i)})))
		}
		file := fmt.Sprint(f.dir, "/", set, first)
		f.write(file, fmt.Sprintf("add element inet weft-primary %s { %s }\n", set, strings.Join(keys, ", ")))
		return "nft -f " + file
	}
	commands := []string{"nft flush set inet weft-primary " + set}
	for first := 0; first < capacity-reserve; first += perCommand {
		commands = append(commands, add(first, min(first+perCommand, capacity-reserve)))
	}
	for i := capacity - reserve; i <= capacity; i++ {
		commands = append(commands, add(i, i+1)+" || exit 0")
	}
	commands = append(commands, "echo the set has no limit; exit 1")
	f.sh(f.ns, strings.Join(commands, "\n"))
}

// With connection tracking, a router pod would drop new connections once its table is full.
func TestProtectionTracksNoConnections(t *testing.T) {
	f := startTraffic(t, asksDefault)
	f.wantAlive(f.connect(append(f.primaryFlows(), f.outboundFlows()...)))
	if got := f.tracked(); got != "0" {
		t.Errorf("the pod tracks %s connections, want 0:\n%s", got, f.routing())
	}
}

// The node proxy of Istio's ambient mode listens in the pod with this mark. The pod's firewall expects it unchanged.
func TestRepliesOfMarkedSockets(t *testing.T) {
	const mark = 0x539
	f := startTraffic(t, asksDefault)
	f.sh(f.ns, "nft 'table inet own { chain post { type filter hook postrouting priority mangle; th sport 15008 meta mark != 0x539 drop; }; }'")
	f.serve(15008, mark)
	for i, pod := range podAddrs() {
		server := f.listenPacket(f.ns, "udp", hostPort(pod, 15008), mark)
		for _, peer := range []string{peerAddrs()[i], outsideAddrs()[i]} {
			f.dialFrom(f.cluster, hostPort(peer, 0), hostPort(pod, 15008))
			client := f.listenUDP(f.cluster, peer, 0)
			f.deliver("a request", client, server)
			f.deliver("the reply", server, client)
		}
	}
}

// Gossip, SIP and PFCP use fixed ports at both ends, and either may send first.
func TestRepliesToPodsAfterSendingFirst(t *testing.T) {
	f := startTraffic(t, asksDefault)
	for i, addr := range peerAddrs() {
		pod, peer := f.listenUDP(f.ns, podAddrs()[i], 8805), f.listenUDP(f.cluster, addr, 8805)
		if _, err := pod.WriteTo([]byte("lost on the secondary network"), peer.LocalAddr()); err != nil {
			t.Fatal(err)
		}
		f.deliver("a request", peer, pod)
		f.deliver("the reply", pod, peer)
	}
}

func TestRepliesAfterPodChangesItsStack(t *testing.T) {
	for name, script := range map[string]string{
		"strict rp_filter": "echo 1 >/proc/sys/net/ipv4/conf/all/rp_filter",
		"NOTRACK":          "nft 'table inet raw { chain in { type filter hook prerouting priority raw; notrack; }; }'",
		"restored ruleset": `saved=$(nft list ruleset); nft flush ruleset; echo "$saved" | nft -f -`,
	} {
		t.Run(name, func(t *testing.T) {
			f := newTraffic(t, "ptp")
			f.sh(f.ns, "echo 0 >/proc/sys/net/ipv4/conf/all/rp_filter")
			f.agent.Ask(asksDefault)
			f.ok("ADD")
			open := f.connect(f.primaryFlows())
			f.sh(f.ns, script)
			f.wantAlive(open)
			f.connect(f.primaryFlows())
		})
	}
}

func TestPingsAreAnswered(t *testing.T) {
	f := startTraffic(t, asksDefault)
	for i, family := range []struct {
		network string
		request []byte
		reply   byte
	}{{"ip4:icmp", []byte{8, 0, 0xf7, 0xff, 0, 0, 0, 0}, 0}, {"ip6:ipv6-icmp", []byte{128, 0, 0, 0, 0, 0, 0, 0}, 129}} {
		conn := f.listenPacket(f.cluster, family.network, outsideAddrs()[i], 0)
		eventually.NoError(t, "an echo reply from "+podAddrs()[i], func() error {
			_, errWrite := conn.WriteTo(family.request, &net.IPAddr{IP: net.ParseIP(podAddrs()[i])})
			return errors.Join(errWrite, await(conn, func(got []byte) bool { return got[0] == family.reply }))
		})
	}
}

// The server's port is among those that the kernel picks for clients, and the server is the next to send.
func TestHotPlugKeepsKnownClients(t *testing.T) {
	f := startTraffic(t, asksDefault)
	l := f.serve(50051, 0)
	var ends [][2]net.Conn
	for i, pod := range podAddrs() {
		client := f.dialFrom(f.cluster, hostPort(outsideAddrs()[i], 0), hostPort(pod, 50051))
		server, err := l.Accept()
		if err != nil {
			t.Fatal(err)
		}
		defer server.Close()
		ends = append(ends, [2]net.Conn{server, client})
	}
	f.hotPlug(f.agent, strings.Replace(asksDefault, "}]", `},{"name":"nodelan"}]`, 1), 0)
	for _, end := range ends {
		_, errWrite := end[0].Write([]byte{1})
		_ = end[1].SetDeadline(time.Now().Add(eventually.Timeout))
		if _, err := end[1].Read([]byte{0}); err != nil || errWrite != nil {
			t.Errorf("want a byte from %s: %v", end[0].LocalAddr(), errors.Join(errWrite, err))
		}
	}
}

// A host that has reached the pod through the node does not learn the node's address from the pod's own connections.
func TestKnownClientsDoNotAttractConnections(t *testing.T) {
	f := startTraffic(t, asksDefault)
	f.connect(f.inboundFlows())
	f.wantReceiver(f.router, f.outboundFlows())
}

// A VPN gateway that is itself a pod returns the answers for a primary address through the primary network.
func TestAnswersThroughTheNodeDoNotMoveConnections(t *testing.T) {
	f := startTraffic(t, asksDefault)
	f.sh(f.router, "ip route replace 10.1.0.2 via 192.0.2.10; ip route replace fd01::2 via 2001:db8::10")
	f.sh(f.host, "echo 0 >/proc/sys/net/ipv4/conf/lan0/rp_filter")
	var conns []net.Conn
	for i, pod := range podAddrs() {
		for _, port := range []int{0, 3868} {
			conns = append(conns, f.dialFrom(f.ns, hostPort(pod, port), hostPort(outsideAddrs()[i], 7)))
		}
	}
	for range 3 { // the node would send them to the other namespace with this address, which would reset them
		f.wantAlive(conns)
	}
}

func TestPeerThatMovesIntoTunnelIsAnsweredThere(t *testing.T) {
	f := startTraffic(t, asksDefault)
	f.connect(f.inboundFlows())
	var servers []net.PacketConn
	for i, pod := range podAddrs() {
		servers = append(servers, f.listenUDP(f.ns, pod, 53))
		f.deliver("a request through the node", f.listenUDP(f.cluster, outsideAddrs()[i], 5353), servers[i])
	}
	end := f.tunnel()
	f.sh(f.ns, "ip route add 203.0.113.1 dev far; ip route add 2001:db8:ff::1 via fe80::9 dev far")
	f.wantAlive(f.connect(flows("a client in the tunnel", end, outsideAddrs(), podAddrs())))
	for i, server := range servers {
		client := f.listenUDP(end, outsideAddrs()[i], 5353)
		f.deliver("a request through the tunnel", client, server)
		f.deliver("the reply", server, client)
	}
}

// The pod's flow starts on the primary network, and must follow a route into a tunnel that comes up later.
func TestOpenFlowFollowsNewTunnel(t *testing.T) {
	f := startTraffic(t, "nodelan")
	var sockets []net.PacketConn
	for i, pod := range podAddrs() {
		sockets = append(sockets, f.listenUDP(f.ns, pod, 4000))
		server := f.listenUDP(f.cluster, outsideAddrs()[i], 4001)
		f.deliver("a request", sockets[i], server)
		f.deliver("the reply", server, sockets[i])
	}
	end := f.tunnel()
	f.sh(f.ns, "ip route add 203.0.113.1 dev far; ip route add 2001:db8:ff::1 via fe80::9 dev far")
	for i, socket := range sockets {
		f.deliver("a request through the tunnel", socket, f.listenUDP(end, outsideAddrs()[i], 4001))
	}
}

// wg-quick sends every packet into the tunnel unless it has exactly the mark of the tunnel's own socket.
func TestWireGuardServerIsNotRoutedIntoItsTunnel(t *testing.T) {
	f := startTraffic(t, asksDefault)
	f.tunnel()
	f.sh(f.ns, `ip route add default dev far table 52; ip route add default via fe80::9 dev far table 52
		for v in -4 -6; do ip $v rule add not fwmark 51820 table 52; ip $v rule add table main suppress_prefixlength 0; done`)
	for i, pod := range podAddrs() {
		server := f.listenPacket(f.ns, "udp", hostPort(pod, 51820), 51820)
		f.deliver("a handshake", f.listenUDP(f.cluster, outsideAddrs()[i], 4500), server)
		f.deliver("the answer by the main table", server, f.listenUDP(f.router, outsideAddrs()[i], 4500))
	}
}

func TestFullSetsDropNothingAndLeakNothing(t *testing.T) {
	f := startTraffic(t, asksDefault)
	f.fill("clients4", "%s . 80")
	f.fill("opened4", "%s . udp . 1 . 1")
	if conn, err := f.dial(flow{"a new client", f.cluster, outsideAddrs()[0], podAddrs()[0]}); err == nil {
		_ = conn.Close()
		t.Error("a new client gets replies, want the set to be bounded")
	}
	f.connect(f.probes())
	f.connect(flows("a Service", f.ns, dualStack{}, serviceAddrs()))
	f.wantReceiver(f.router, f.outboundFlows())

	pod, tracker := f.listenUDP(f.ns, podAddrs()[0], 6881), f.listenUDP(f.router, outsideAddrs()[0], 6969)
	f.deliver("a request", pod, tracker)
	f.deliver("the reply through the node", f.listenUDP(f.cluster, outsideAddrs()[0], 6969), pod)
	f.deliver("the next request", pod, tracker)
}

// The table is the one that version 0.4.0 wrote.
func TestHotPlugEndsTrackingOfEarlierVersion(t *testing.T) {
	f := startTraffic(t, asksDefault)
	current := f.routing()
	f.sh(f.ns, `nft flush ruleset; nft -f testdata/b322f5ae/weft-primary.nft
		for from in 10.1.0.2 fd01::2; do
			case $from in *:*) v=-6;; *) v=-4;; esac
			ip $v rule del fwmark 0x10000000/0x10000000; ip $v rule add pref 32765 from $from fwmark 0x10000000 table 9479
		done`)
	open := f.connect(f.primaryFlows())
	f.hotPlug(f.agent, strings.Replace(asksDefault, "}]", `},{"name":"nodelan"}]`, 1), 0)
	f.hotPlug(f.agent, asksDefault, 0)
	f.wantAlive(open)
	before := f.tracked()
	f.connect(f.primaryFlows())
	if got := f.routing(); !slices.Equal(slices.Sorted(strings.Lines(got)), slices.Sorted(strings.Lines(current))) {
		t.Errorf("the pod has\n%swant\n%s", got, current)
	}
	if after := f.tracked(); after != before {
		t.Errorf("the pod tracks %s connections, want still %s", after, before)
	}
}
