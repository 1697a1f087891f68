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

func (tf *trafficFixture) listenPacket(ns *kernel.Netns, network, address string, mark int) (conn net.PacketConn) {
	tf.t.Helper()
	var err error
	tf.in(ns, func() { conn, err = withMark(mark).ListenPacket(tf.t.Context(), network, address) })
	if err != nil {
		tf.t.Fatal(err)
	}
	tf.t.Cleanup(func() { _ = conn.Close() })
	return conn
}

func hostPort(addr string, port int) string { return net.JoinHostPort(addr, fmt.Sprint(port)) }

func (tf *trafficFixture) listenUDP(ns *kernel.Netns, addr string, port int) net.PacketConn {
	tf.t.Helper()
	return tf.listenPacket(ns, "udp", hostPort(addr, port), 0)
}

// deliver repeats a datagram until it arrives. Earlier datagrams do not count.
func (tf *trafficFixture) deliver(what string, from, to net.PacketConn) {
	tf.t.Helper()
	sent := []byte(rand.Text())
	eventually.NoError(tf.t, what+" from "+from.LocalAddr().String(), func() error {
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
func (tf *trafficFixture) serve(port, mark int) (l net.Listener) {
	tf.t.Helper()
	var err error
	tf.in(tf.ns, func() { l, err = withMark(mark).Listen(tf.t.Context(), "tcp", hostPort("", port)) })
	if err != nil {
		tf.t.Fatal(err)
	}
	tf.t.Cleanup(func() { _ = l.Close() })
	return l
}

// dialFrom connects between two addresses with ports, of which the first may be 0.
func (tf *trafficFixture) dialFrom(ns *kernel.Netns, source, dest string) (conn net.Conn) {
	tf.t.Helper()
	d := net.Dialer{Timeout: eventually.Timeout, LocalAddr: net.TCPAddrFromAddrPort(netip.MustParseAddrPort(source))}
	var err error
	tf.in(ns, func() { conn, err = d.DialContext(tf.t.Context(), "tcp", dest) })
	if err != nil {
		tf.t.Fatalf("connect: %v\n%s", err, tf.routing())
	}
	tf.t.Cleanup(func() { _ = conn.Close() })
	return conn
}

// tracked returns how many connections the pod's kernel tracks.
func (tf *trafficFixture) tracked() string {
	return strings.TrimSpace(tf.sh(tf.ns, "cat /proc/sys/net/netfilter/nf_conntrack_count 2>/dev/null || echo 0"))
}

// fill adds elements to one of the pod's sets until the kernel refuses more. format makes a key from an address.
func (tf *trafficFixture) fill(set, format string) {
	tf.t.Helper()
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
		file := fmt.Sprint(tf.dir, "/", set, first)
		tf.write(file, fmt.Sprintf("add element inet weft-primary %s { %s }\n", set, strings.Join(keys, ", ")))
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
	tf.sh(tf.ns, strings.Join(commands, "\n"))
}

// With connection tracking, a router pod would drop new connections once its table is full.
func TestProtectionTracksNoConnections(t *testing.T) {
	r := startTraffic(t, asksDefault)
	r.wantAlive(r.connect(append(r.primaryFlows(), r.outboundFlows()...)))
	if got := r.tracked(); got != "0" {
		t.Errorf("the pod tracks %s connections, want 0:\n%s", got, r.routing())
	}
}

// The node proxy of Istio's ambient mode listens in the pod with this mark. The pod's firewall expects it unchanged.
func TestRepliesOfMarkedSockets(t *testing.T) {
	const mark = 0x539
	r := startTraffic(t, asksDefault)
	r.sh(r.ns, "nft 'table inet own { chain post { type filter hook postrouting priority mangle; th sport 15008 meta mark != 0x539 drop; }; }'")
	r.serve(15008, mark)
	for i, pod := range podAddrs() {
		server := r.listenPacket(r.ns, "udp", hostPort(pod, 15008), mark)
		for _, peer := range []string{peerAddrs()[i], outsideAddrs()[i]} {
			r.dialFrom(r.cluster, hostPort(peer, 0), hostPort(pod, 15008))
			client := r.listenUDP(r.cluster, peer, 0)
			r.deliver("a request", client, server)
			r.deliver("the reply", server, client)
		}
	}
}

// Gossip, SIP and PFCP use fixed ports at both ends, and either may send first.
func TestRepliesToPodsAfterSendingFirst(t *testing.T) {
	r := startTraffic(t, asksDefault)
	for i, addr := range peerAddrs() {
		pod, peer := r.listenUDP(r.ns, podAddrs()[i], 8805), r.listenUDP(r.cluster, addr, 8805)
		if _, err := pod.WriteTo([]byte("lost on the secondary network"), peer.LocalAddr()); err != nil {
			t.Fatal(err)
		}
		r.deliver("a request", peer, pod)
		r.deliver("the reply", pod, peer)
	}
}

func TestRepliesAfterPodChangesItsStack(t *testing.T) {
	for name, script := range map[string]string{
		"strict rp_filter": "echo 1 >/proc/sys/net/ipv4/conf/all/rp_filter",
		"NOTRACK":          "nft 'table inet raw { chain in { type filter hook prerouting priority raw; notrack; }; }'",
		"restored ruleset": `saved=$(nft list ruleset); nft flush ruleset; echo "$saved" | nft -f -`,
	} {
		t.Run(name, func(t *testing.T) {
			r := newTraffic(t, "ptp")
			r.sh(r.ns, "echo 0 >/proc/sys/net/ipv4/conf/all/rp_filter")
			r.agent.Ask(asksDefault)
			r.ok("ADD")
			open := r.connect(r.primaryFlows())
			r.sh(r.ns, script)
			r.wantAlive(open)
			r.connect(r.primaryFlows())
		})
	}
}

func TestPingsAreAnswered(t *testing.T) {
	r := startTraffic(t, asksDefault)
	for i, family := range []struct {
		network string
		request []byte
		reply   byte
	}{{"ip4:icmp", []byte{8, 0, 0xf7, 0xff, 0, 0, 0, 0}, 0}, {"ip6:ipv6-icmp", []byte{128, 0, 0, 0, 0, 0, 0, 0}, 129}} {
		conn := r.listenPacket(r.cluster, family.network, outsideAddrs()[i], 0)
		eventually.NoError(t, "an echo reply from "+podAddrs()[i], func() error {
			_, errWrite := conn.WriteTo(family.request, &net.IPAddr{IP: net.ParseIP(podAddrs()[i])})
			return errors.Join(errWrite, await(conn, func(got []byte) bool { return got[0] == family.reply }))
		})
	}
}

// The server's port is among those that the kernel picks for clients, and the server is the next to send.
func TestHotPlugKeepsKnownClients(t *testing.T) {
	r := startTraffic(t, asksDefault)
	l := r.serve(50051, 0)
	var ends [][2]net.Conn
	for i, pod := range podAddrs() {
		client := r.dialFrom(r.cluster, hostPort(outsideAddrs()[i], 0), hostPort(pod, 50051))
		server, err := l.Accept()
		if err != nil {
			t.Fatal(err)
		}
		defer server.Close()
		ends = append(ends, [2]net.Conn{server, client})
	}
	r.hotPlug(r.agent, strings.Replace(asksDefault, "}]", `},{"name":"nodelan"}]`, 1), 0)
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
	r := startTraffic(t, asksDefault)
	r.connect(r.inboundFlows())
	r.wantReceiver(r.router, r.outboundFlows())
}

// A VPN gateway that is itself a pod returns the answers for a primary address through the primary network.
func TestAnswersThroughTheNodeDoNotMoveConnections(t *testing.T) {
	r := startTraffic(t, asksDefault)
	r.sh(r.router, "ip route replace 10.1.0.2 via 192.0.2.10; ip route replace fd01::2 via 2001:db8::10")
	r.sh(r.host, "echo 0 >/proc/sys/net/ipv4/conf/lan0/rp_filter")
	var conns []net.Conn
	for i, pod := range podAddrs() {
		for _, port := range []int{0, 3868} {
			conns = append(conns, r.dialFrom(r.ns, hostPort(pod, port), hostPort(outsideAddrs()[i], 7)))
		}
	}
	for range 3 { // the node would send them to the other namespace with this address, which would reset them
		r.wantAlive(conns)
	}
}

func TestPeerThatMovesIntoTunnelIsAnsweredThere(t *testing.T) {
	r := startTraffic(t, asksDefault)
	r.connect(r.inboundFlows())
	var servers []net.PacketConn
	for i, pod := range podAddrs() {
		servers = append(servers, r.listenUDP(r.ns, pod, 53))
		r.deliver("a request through the node", r.listenUDP(r.cluster, outsideAddrs()[i], 5353), servers[i])
	}
	end := r.tunnel()
	r.sh(r.ns, "ip route add 203.0.113.1 dev far; ip route add 2001:db8:ff::1 via fe80::9 dev far")
	r.wantAlive(r.connect(flows("a client in the tunnel", end, outsideAddrs(), podAddrs())))
	for i, server := range servers {
		client := r.listenUDP(end, outsideAddrs()[i], 5353)
		r.deliver("a request through the tunnel", client, server)
		r.deliver("the reply", server, client)
	}
}

// The pod's flow starts on the primary network, and must follow a route into a tunnel that comes up later.
func TestOpenFlowFollowsNewTunnel(t *testing.T) {
	r := startTraffic(t, "nodelan")
	var sockets []net.PacketConn
	for i, pod := range podAddrs() {
		sockets = append(sockets, r.listenUDP(r.ns, pod, 4000))
		server := r.listenUDP(r.cluster, outsideAddrs()[i], 4001)
		r.deliver("a request", sockets[i], server)
		r.deliver("the reply", server, sockets[i])
	}
	end := r.tunnel()
	r.sh(r.ns, "ip route add 203.0.113.1 dev far; ip route add 2001:db8:ff::1 via fe80::9 dev far")
	for i, socket := range sockets {
		r.deliver("a request through the tunnel", socket, r.listenUDP(end, outsideAddrs()[i], 4001))
	}
}

// wg-quick sends every packet into the tunnel unless it has exactly the mark of the tunnel's own socket.
func TestWireGuardServerIsNotRoutedIntoItsTunnel(t *testing.T) {
	r := startTraffic(t, asksDefault)
	r.tunnel()
	r.sh(r.ns, `ip route add default dev far table 52; ip route add default via fe80::9 dev far table 52
		for v in -4 -6; do ip $v rule add not fwmark 51820 table 52; ip $v rule add table main suppress_prefixlength 0; done`)
	for i, pod := range podAddrs() {
		server := r.listenPacket(r.ns, "udp", hostPort(pod, 51820), 51820)
		r.deliver("a handshake", r.listenUDP(r.cluster, outsideAddrs()[i], 4500), server)
		r.deliver("the answer by the main table", server, r.listenUDP(r.router, outsideAddrs()[i], 4500))
	}
}

func TestFullSetsDropNothingAndLeakNothing(t *testing.T) {
	r := startTraffic(t, asksDefault)
	r.fill("clients4", "%s . 80")
	r.fill("opened4", "%s . udp . 1 . 1")
	if conn, err := r.dial(flow{"a new client", r.cluster, outsideAddrs()[0], podAddrs()[0]}); err == nil {
		_ = conn.Close()
		t.Error("a new client gets replies, want the set to be bounded")
	}
	r.connect(r.probes())
	r.connect(flows("a Service", r.ns, dualStack{}, serviceAddrs()))
	r.wantReceiver(r.router, r.outboundFlows())

	pod, tracker := r.listenUDP(r.ns, podAddrs()[0], 6881), r.listenUDP(r.router, outsideAddrs()[0], 6969)
	r.deliver("a request", pod, tracker)
	r.deliver("the reply through the node", r.listenUDP(r.cluster, outsideAddrs()[0], 6969), pod)
	r.deliver("the next request", pod, tracker)
}

// The table is the one that version 0.4.0 wrote.
func TestHotPlugEndsTrackingOfEarlierVersion(t *testing.T) {
	r := startTraffic(t, asksDefault)
	current := r.routing()
	r.sh(r.ns, `nft flush ruleset; nft -f testdata/b322f5ae/weft-primary.nft
		for from in 10.1.0.2 fd01::2; do
			case $from in *:*) v=-6;; *) v=-4;; esac
			ip $v rule del fwmark 0x10000000/0x10000000; ip $v rule add pref 32765 from $from fwmark 0x10000000 table 9479
		done`)
	open := r.connect(r.primaryFlows())
	r.hotPlug(r.agent, strings.Replace(asksDefault, "}]", `},{"name":"nodelan"}]`, 1), 0)
	r.hotPlug(r.agent, asksDefault, 0)
	r.wantAlive(open)
	before := r.tracked()
	r.connect(r.primaryFlows())
	if got := r.routing(); !slices.Equal(slices.Sorted(strings.Lines(got)), slices.Sorted(strings.Lines(current))) {
		t.Errorf("the pod has\n%swant\n%s", got, current)
	}
	if after := r.tracked(); after != before {
		t.Errorf("the pod tracks %s connections, want still %s", after, before)
	}
}
