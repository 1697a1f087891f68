// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package plugin_test

import (
	"errors"
	"io"
	"net"
	"os/exec"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"golang.org/x/sys/unix"

	"github.com/weftnet/weft/internal/eventually"
	"github.com/weftnet/weft/internal/host/kernel"
	"github.com/weftnet/weft/internal/host/kernel/kerneltest"
)

// protectedPods runs test for a pod with default-route and for one on the node's LAN.
func protectedPods(t *testing.T, test func(*testing.T, *trafficFixture)) {
	t.Helper()
	for name, asked := range map[string]string{"default-route": asksDefault, "the node's subnet": "nodelan"} {
		t.Run(name, func(t *testing.T) { test(t, startTraffic(t, asked)) })
	}
}

// startTraffic starts a pod on a node that probes it from the node's own address, as with a routed primary network.
func startTraffic(t *testing.T, asked string) *trafficFixture {
	t.Helper()
	r := newTraffic(t, "bridge")
	r.ok("ADD")
	r.sh(r.host, "ip route add 10.1.0.2 dev br0 src 192.0.2.10; ip route add fd01::2 dev br0 src 2001:db8::10")
	t.Cleanup(func() { r.sh(r.host, "ip route del 10.1.0.2; ip route del fd01::2") })
	r.hotPlug(r.agent, asked, 0)
	r.sh(r.router, "ip route add 10.1.0.2 via 198.51.100.50; ip route add fd01::2 via 2001:db8:1::50")
	return r
}

// neighbour returns a new namespace with the outside address, behind the link far of ns.
func (tf *trafficFixture) neighbour(ns *kernel.Netns, addrs string) *kernel.Netns {
	other := kerneltest.Netns(tf.t)
	tf.sh(other, "echo 0 >/proc/sys/net/ipv6/conf/default/accept_dad; ip link set lo up")
	tf.sh(ns, "ip link add far up type veth peer name near netns "+other.Path())
	tf.t.Cleanup(func() { tf.sh(ns, "ip link del far") })
	tf.sh(other, "ip link set near up; for a in 203.0.113.1 2001:db8:ff::1 "+addrs+"; do ip addr add $a dev near; done")
	tf.echo(other)
	return other
}

// tunnel returns the other end of the pod's link far, which has no address that could serve as a source.
func (tf *trafficFixture) tunnel() *kernel.Netns {
	end := tf.neighbour(tf.ns, "fe80::9/64")
	tf.sh(tf.ns, "ip addr add fe80::8/64 dev far")
	tf.sh(end, "ip route add default dev near; ip route add default via fe80::8 dev near")
	return end
}

func (tf *trafficFixture) boundFlows() []flow {
	return flows("a socket bound to the primary address", tf.ns, podAddrs(), outsideAddrs())
}

func (tf *trafficFixture) outboundFlows() []flow {
	return slices.Concat(tf.boundFlows(), flows("an unbound socket", tf.ns, dualStack{}, outsideAddrs()))
}

func (tf *trafficFixture) probes() []flow { return flows("a probe", tf.host, dualStack{}, podAddrs()) }

func (tf *trafficFixture) inboundFlows() []flow {
	return slices.DeleteFunc(tf.primaryFlows(), func(f flow) bool { return f.from == tf.ns })
}

// wantReceiver checks which of the namespaces with the outside address the flows end in.
func (tf *trafficFixture) wantReceiver(want *kernel.Netns, all []flow) {
	tf.t.Helper()
	conns := tf.connect(all)
	tf.wantAlive(conns)
	for i, conn := range conns {
		if got, _ := tf.acceptedIn.Load(conn.LocalAddr().String()); got != want {
			tf.t.Errorf("%s took another path than the pod's route:\n%s", all[i].name, tf.routing())
		}
	}
}

func (tf *trafficFixture) wantNoRoute(all []flow) {
	tf.t.Helper()
	for _, f := range all {
		if _, err := tf.dial(f); !errors.Is(err, unix.ENETUNREACH) {
			tf.t.Errorf("%s: got %v, want no route:\n%s", f.name, err, tf.routing())
		}
	}
}

func (tf *trafficFixture) wantSegmentsWithin(mtu int, conns []net.Conn) {
	tf.t.Helper()
	for _, conn := range conns {
		raw, err := conn.(*net.TCPConn).SyscallConn()
		if err != nil {
			tf.t.Fatal(err)
		}
		size := 0
		_ = raw.Control(func(fd uintptr) { size, err = unix.GetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_MAXSEG) })
		if err != nil || size > mtu-40 {
			tf.t.Errorf("segments from %s have %d bytes, want them to fit an MTU of %d: %v", conn.LocalAddr(), size, mtu, err)
		}
	}
}

func TestBoundSocketsFollowDefaultRoute(t *testing.T) {
	r := startTraffic(t, asksDefault)
	r.wantReceiver(r.router, r.outboundFlows())
	open := r.connect(r.probes())
	r.sh(r.ns, "ip link del net1")
	r.wantNoRoute(r.outboundFlows())
	r.wantAlive(open)
	r.connect(slices.Concat(r.probes(), flows("a Service", r.ns, dualStack{}, serviceAddrs())))
}

// A torrent client answers its peers and contacts its tracker from one UDP socket.
func TestOneSocketRepliesOnPrimaryAndSendsByDefaultRoute(t *testing.T) {
	r := startTraffic(t, asksDefault)
	for i, outside := range outsideAddrs() {
		pod := r.listenUDP(r.ns, podAddrs()[i], 6881)
		peer, tracker := r.listenUDP(r.cluster, outside, 6882), r.listenUDP(r.router, outside, 6969)
		r.deliver("a request", peer, pod)
		r.deliver("the reply", pod, peer)
		r.deliver("a request", pod, tracker)
		// An answer that returns through the node does not move the connection there.
		r.deliver("the reply", r.listenUDP(r.cluster, outside, 6969), pod)
		r.deliver("the next request", pod, tracker)
	}
}

func TestPodRoutesThroughGatewayPod(t *testing.T) {
	protectedPods(t, func(_ *testing.T, r *trafficFixture) {
		gateway := r.neighbour(r.host, "10.1.0.9/24 fd01::9/64")
		r.sh(r.host, "ip link set far master br0")
		r.sh(r.ns, "ip route replace default via 10.1.0.9; ip route replace default via fd01::9")
		r.wantReceiver(gateway, r.outboundFlows())
		r.connect(slices.Concat(r.probes(), flows("a client behind the gateway pod", gateway, outsideAddrs(), podAddrs())))
	})
}

func TestPodRoutesIntoTunnel(t *testing.T) {
	protectedPods(t, func(_ *testing.T, r *trafficFixture) {
		open, end := r.connect(r.inboundFlows()), r.tunnel()
		r.sh(r.ns, `for to in 0.0.0.0/1 128.0.0.0/1; do ip route add $to dev far src 10.1.0.2; done
			for to in ::/1 8000::/1; do ip route add $to via fe80::9 dev far src fd01::2; done`)
		r.wantReceiver(end, r.outboundFlows())
		r.wantAlive(open)
		r.connect(r.inboundFlows())
	})
}

// These are the rules of wg-quick, which get their priorities from the kernel, and of Tailscale. Each has
// the exception for the node that it needs in any pod.
func TestPodRulesComeFirst(t *testing.T) {
	for name, rules := range map[string]string{
		"WireGuard": "ip $v rule add not fwmark 51820 table 52; ip $v rule add table main suppress_prefixlength 0; ip route add $node via $gateway",
		"Tailscale": `ip $v rule add pref 5210 fwmark 0x80000/0xff0000 table main
			ip $v rule add pref 5250 fwmark 0x80000/0xff0000 unreachable; ip $v rule add pref 5270 table 52; ip $v route add throw $node table 52`,
	} {
		t.Run(name, func(t *testing.T) {
			r := startTraffic(t, "nodelan")
			end := r.tunnel()
			r.sh(r.ns, `ip route add default dev far table 52; ip route add default via fe80::9 dev far table 52
				v=-4 node=192.0.2.10 gateway=10.1.0.1; `+rules+`
				v=-6 node=2001:db8::10 gateway=fd01::1; `+rules)
			r.wantReceiver(end, r.boundFlows())
			r.connect(r.probes())
		})
	}
}

// The pod marks connections as a multi-homed router does, and expects no other bits in its marks.
func TestPodKeepsItsMarks(t *testing.T) {
	r := startTraffic(t, asksDefault)
	r.sh(r.ns, `nft 'table inet own {
			chain in { type filter hook input priority 400; iif eth0 meta l4proto tcp ct mark != { 0, 7 } drop; ip saddr 10.1.7.7 ct mark set 7; }
			chain out { type route hook output priority mangle; meta mark set ct mark; }
			chain post { type filter hook postrouting priority 400; ct mark 7 meta mark != 7 drop; }
		}'
		ip route add default via 10.1.0.1 table 7; ip rule add fwmark 7 table 7`)
	r.wantAlive(r.connect(r.primaryFlows()))
}

// A sidecar receives the pod's connections through one of these rules, as Istio's does.
func TestRepliesOfSidecarProxies(t *testing.T) {
	r := startTraffic(t, asksDefault)
	config := net.ListenConfig{Control: func(_, _ string, raw syscall.RawConn) (err error) {
		_ = raw.Control(func(fd uintptr) { err = unix.SetsockoptInt(int(fd), unix.SOL_IP, unix.IP_TRANSPARENT, 1) })
		return err
	}}
	var proxy net.Listener
	var err error
	r.in(r.ns, func() { proxy, err = config.Listen(t.Context(), "tcp", ":15006") })
	if err != nil {
		t.Fatal(err)
	}
	defer proxy.Close()
	r.sh(r.ns, "for v in -4 -6; do ip $v rule add fwmark 1337 table 133; ip $v route add local default dev lo table 133; done")
	for _, rule := range []string{
		"type nat hook prerouting priority dstnat; tcp dport 7 redirect to :15006",
		"type filter hook prerouting priority mangle; tcp dport 7 tproxy to :15006 meta mark set 1337",
	} {
		r.sh(r.ns, "nft 'table inet mesh { chain in { "+rule+"; }; }'")
		for range r.connect(r.inboundFlows()) {
			_ = proxy.(*net.TCPListener).SetDeadline(time.Now().Add(eventually.Timeout))
			conn, err := proxy.Accept()
			if err != nil {
				t.Fatalf("with the rule %s: %v", rule, err)
			}
			_ = conn.Close()
		}
		r.sh(r.ns, "nft delete table inet mesh")
	}
}

func TestKillSwitchStopsBoundSockets(t *testing.T) {
	protectedPods(t, func(_ *testing.T, r *trafficFixture) {
		r.sh(r.ns, "nft flush ruleset; ip -4 route del default; ip -6 route del default")
		r.wantNoRoute(r.outboundFlows())
		r.connect(r.probes())
	})
}

func TestInnerNetworkReachesPrimaryAddress(t *testing.T) {
	protectedPods(t, func(_ *testing.T, r *trafficFixture) {
		inner := r.neighbour(r.ns, "172.17.0.2/16 fd17::2/64")
		r.sh(r.ns, "ip addr add 172.17.0.1/16 dev far; ip addr add fd17::1/64 dev far")
		r.sh(inner, "ip route add default via 172.17.0.1; ip route add default via fd17::1")
		r.connect(flows("an inner client", inner, dualStack{"172.17.0.2", "fd17::2"}, podAddrs()))
	})
}

func TestPodLowersRouteMTU(t *testing.T) {
	r := startTraffic(t, "nodelan")
	r.sh(r.ns, "ip route replace default via 10.1.0.1 mtu 1300; ip route replace default via fd01::1 mtu 1300")
	r.wantSegmentsWithin(1300, r.connect(slices.Concat(r.outboundFlows(), flows("another pod", r.cluster, peerAddrs(), podAddrs()))))
}

// An overlay has a smaller MTU than the secondary network whose route the replies would have taken.
func TestRepliesFitPrimaryMTU(t *testing.T) {
	r := startTraffic(t, asksDefault)
	r.sh(r.ns, "ip link set eth0 mtu 1400")
	conns := r.connect(r.inboundFlows())
	r.wantSegmentsWithin(1400, conns)
	for _, conn := range conns {
		data := make([]byte, 20000)
		_ = conn.SetDeadline(time.Now().Add(eventually.Timeout))
		_, errWrite := conn.Write(data)
		if _, err := io.ReadFull(conn, data); err != nil || errWrite != nil {
			t.Errorf("echo to %s: %v", conn.LocalAddr(), errors.Join(errWrite, err))
		}
	}
}

// Version 0.3.0 gave a pod the same table, but one rule for all packets from the primary address.
func TestHotPlugReplacesRuleOfEarlierVersion(t *testing.T) {
	r := startTraffic(t, "")
	plain := r.routing()
	for _, next := range []string{strings.Replace(asksDefault, "}]", `},{"name":"nodelan"}]`, 1), ""} {
		r.hotPlug(r.agent, asksDefault, 0)
		r.sh(r.ns, `nft flush ruleset; for v in -4 -6; do ip $v rule flush table 9479; done
			ip -4 rule add pref 32765 from 10.1.0.2 table 9479; ip -6 rule add pref 32765 from fd01::2 table 9479`)
		r.wantReceiver(r.cluster, r.boundFlows())
		open := r.connect(r.primaryFlows())
		r.ok("CHECK")
		r.hotPlug(r.agent, next, 0)
		r.wantAlive(open)
		if next != "" {
			r.wantReceiver(r.router, r.boundFlows())
		}
	}
	if diff := cmp.Diff(plain, r.routing()); diff != "" {
		t.Errorf("routing after detaching (-want +got):\n%s", diff)
	}
}

// While another process owns the table, the kernel rejects Weft's transaction as it does without nftables.
func TestProtectionWithoutNftables(t *testing.T) {
	r := newTraffic(t, "ptp")
	owner := exec.CommandContext(t.Context(), "nft", "--interactive")
	input, err := owner.StdinPipe()
	if err == nil {
		r.in(r.ns, func() { err = owner.Start() })
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = owner.Wait() })
	_, _ = io.WriteString(input, "add table inet weft-primary { flags owner; }\n")
	eventually.NoError(t, "the table", func() (err error) {
		r.in(r.ns, func() { err = exec.CommandContext(t.Context(), "nft", "list", "table", "inet", "weft-primary").Run() })
		return err
	})
	r.agent.Ask(asksDefault)
	if a := r.run("ADD"); a.status != 0 || !strings.Contains(a.stderr, "primary address may fail") {
		t.Fatalf("want ADD to succeed with a warning: %+v", a)
	}
	r.sh(r.router, "ip route add 10.1.0.2 via 198.51.100.50; ip route add fd01::2 via 2001:db8:1::50")
	r.wantReceiver(r.router, r.outboundFlows())
	r.connect(slices.Concat(r.probes(), flows("a Service", r.ns, dualStack{}, serviceAddrs())))
}
