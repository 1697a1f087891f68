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
	f := newTraffic(t, "bridge")
	f.ok("ADD")
	f.sh(f.host, "ip route add 10.1.0.2 dev br0 src 192.0.2.10; ip route add fd01::2 dev br0 src 2001:db8::10")
	t.Cleanup(func() { f.sh(f.host, "ip route del 10.1.0.2; ip route del fd01::2") })
	f.hotPlug(f.agent, asked, 0)
	f.sh(f.router, "ip route add 10.1.0.2 via 198.51.100.50; ip route add fd01::2 via 2001:db8:1::50")
	return f
}

// neighbour returns a new namespace with the outside address, behind the link far of ns.
func (f *trafficFixture) neighbour(ns *kernel.Netns, addrs string) *kernel.Netns {
	other := kerneltest.Netns(f.t)
	f.sh(other, "echo 0 >/proc/sys/net/ipv6/conf/default/accept_dad; ip link set lo up")
	f.sh(ns, "ip link add far up type veth peer name near netns "+other.Path())
	f.t.Cleanup(func() { f.sh(ns, "ip link del far") })
	f.sh(other, "ip link set near up; for a in 203.0.113.1 2001:db8:ff::1 "+addrs+"; do ip addr add $a dev near; done")
	f.echo(other)
	return other
}

// tunnel returns the other end of the pod's link far, which has no address that could serve as a source.
func (f *trafficFixture) tunnel() *kernel.Netns {
	end := f.neighbour(f.ns, "fe80::9/64")
	f.sh(f.ns, "ip addr add fe80::8/64 dev far")
	f.sh(end, "ip route add default dev near; ip route add default via fe80::8 dev near")
	return end
}

func (f *trafficFixture) boundFlows() []flow {
	return flows("a socket bound to the primary address", f.ns, podAddrs(), outsideAddrs())
}

func (f *trafficFixture) outboundFlows() []flow {
	return slices.Concat(f.boundFlows(), flows("an unbound socket", f.ns, dualStack{}, outsideAddrs()))
}

func (f *trafficFixture) probes() []flow { return flows("a probe", f.host, dualStack{}, podAddrs()) }

func (f *trafficFixture) inboundFlows() []flow {
	return slices.DeleteFunc(f.primaryFlows(), func(fl flow) bool { return fl.from == f.ns })
}

// wantReceiver checks which of the namespaces with the outside address the flows end in.
func (f *trafficFixture) wantReceiver(want *kernel.Netns, all []flow) {
	f.t.Helper()
	conns := f.connect(all)
	f.wantAlive(conns)
	for i, conn := range conns {
		if got, _ := f.acceptedIn.Load(conn.LocalAddr().String()); got != want {
			f.t.Errorf("%s took another path than the pod's route:\n%s", all[i].name, f.routing())
		}
	}
}

func (f *trafficFixture) wantNoRoute(all []flow) {
	f.t.Helper()
	for _, fl := range all {
		if _, err := f.dial(fl); !errors.Is(err, unix.ENETUNREACH) {
			f.t.Errorf("%s: got %v, want no route:\n%s", fl.name, err, f.routing())
		}
	}
}

func (f *trafficFixture) wantSegmentsWithin(mtu int, conns []net.Conn) {
	f.t.Helper()
	for _, conn := range conns {
		raw, err := conn.(*net.TCPConn).SyscallConn()
		if err != nil {
			f.t.Fatal(err)
		}
		size := 0
		_ = raw.Control(func(fd uintptr) { size, err = unix.GetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_MAXSEG) })
		if err != nil || size > mtu-40 {
			f.t.Errorf("segments from %s have %d bytes, want them to fit an MTU of %d: %v", conn.LocalAddr(), size, mtu, err)
		}
	}
}

func TestBoundSocketsFollowDefaultRoute(t *testing.T) {
	f := startTraffic(t, asksDefault)
	f.wantReceiver(f.router, f.outboundFlows())
	open := f.connect(f.probes())
	f.sh(f.ns, "ip link del net1")
	f.wantNoRoute(f.outboundFlows())
	f.wantAlive(open)
	f.connect(slices.Concat(f.probes(), flows("a Service", f.ns, dualStack{}, serviceAddrs())))
}

// A torrent client answers its peers and contacts its tracker from one UDP socket.
func TestOneSocketRepliesOnPrimaryAndSendsByDefaultRoute(t *testing.T) {
	f := startTraffic(t, asksDefault)
	for i, outside := range outsideAddrs() {
		pod := f.listenUDP(f.ns, podAddrs()[i], 6881)
		peer, tracker := f.listenUDP(f.cluster, outside, 6882), f.listenUDP(f.router, outside, 6969)
		f.deliver("a request", peer, pod)
		f.deliver("the reply", pod, peer)
		f.deliver("a request", pod, tracker)
		// An answer that returns through the node does not move the connection there.
		f.deliver("the reply", f.listenUDP(f.cluster, outside, 6969), pod)
		f.deliver("the next request", pod, tracker)
	}
}

func TestPodRoutesThroughGatewayPod(t *testing.T) {
	protectedPods(t, func(_ *testing.T, f *trafficFixture) {
		gateway := f.neighbour(f.host, "10.1.0.9/24 fd01::9/64")
		f.sh(f.host, "ip link set far master br0")
		f.sh(f.ns, "ip route replace default via 10.1.0.9; ip route replace default via fd01::9")
		f.wantReceiver(gateway, f.outboundFlows())
		f.connect(slices.Concat(f.probes(), flows("a client behind the gateway pod", gateway, outsideAddrs(), podAddrs())))
	})
}

func TestPodRoutesIntoTunnel(t *testing.T) {
	protectedPods(t, func(_ *testing.T, f *trafficFixture) {
		open := f.connect(f.inboundFlows())
		end := f.tunnel()
		f.sh(f.ns, `for to in 0.0.0.0/1 128.0.0.0/1; do ip route add $to dev far src 10.1.0.2; done
			for to in ::/1 8000::/1; do ip route add $to via fe80::9 dev far src fd01::2; done`)
		f.wantReceiver(end, f.outboundFlows())
		f.wantAlive(open)
		f.connect(f.inboundFlows())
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
			f := startTraffic(t, "nodelan")
			end := f.tunnel()
			f.sh(f.ns, `ip route add default dev far table 52; ip route add default via fe80::9 dev far table 52
				v=-4 node=192.0.2.10 gateway=10.1.0.1; `+rules+`
				v=-6 node=2001:db8::10 gateway=fd01::1; `+rules)
			f.wantReceiver(end, f.boundFlows())
			f.connect(f.probes())
		})
	}
}

// The pod marks connections as a multi-homed router does, and expects no other bits in its marks.
func TestPodKeepsItsMarks(t *testing.T) {
	f := startTraffic(t, asksDefault)
	f.sh(f.ns, `nft 'table inet own {
			chain in { type filter hook input priority 400; iif eth0 meta l4proto tcp ct mark != { 0, 7 } drop; ip saddr 10.1.7.7 ct mark set 7; }
			chain out { type route hook output priority mangle; meta mark set ct mark; }
			chain post { type filter hook postrouting priority 400; ct mark 7 meta mark != 7 drop; }
		}'
		ip route add default via 10.1.0.1 table 7; ip rule add fwmark 7 table 7`)
	f.wantAlive(f.connect(f.primaryFlows()))
}

// A sidecar receives the pod's connections through one of these rules, as Istio's does.
func TestRepliesOfSidecarProxies(t *testing.T) {
	f := startTraffic(t, asksDefault)
	config := net.ListenConfig{Control: func(_, _ string, raw syscall.RawConn) (err error) {
		_ = raw.Control(func(fd uintptr) { err = unix.SetsockoptInt(int(fd), unix.SOL_IP, unix.IP_TRANSPARENT, 1) })
		return err
	}}
	var proxy net.Listener
	var err error
	f.in(f.ns, func() { proxy, err = config.Listen(t.Context(), "tcp", ":15006") })
	if err != nil {
		t.Fatal(err)
	}
	defer proxy.Close()
	f.sh(f.ns, "for v in -4 -6; do ip $v rule add fwmark 1337 table 133; ip $v route add local default dev lo table 133; done")
	for _, rule := range []string{
		"type nat hook prerouting priority dstnat; tcp dport 7 redirect to :15006",
		"type filter hook prerouting priority mangle; tcp dport 7 tproxy to :15006 meta mark set 1337",
	} {
		f.sh(f.ns, "nft 'table inet mesh { chain in { "+rule+"; }; }'")
		for range f.connect(f.inboundFlows()) {
			_ = proxy.(*net.TCPListener).SetDeadline(time.Now().Add(eventually.Timeout))
			conn, err := proxy.Accept()
			if err != nil {
				t.Fatalf("with the rule %s: %v", rule, err)
			}
			_ = conn.Close()
		}
		f.sh(f.ns, "nft delete table inet mesh")
	}
}

func TestKillSwitchStopsBoundSockets(t *testing.T) {
	protectedPods(t, func(_ *testing.T, f *trafficFixture) {
		f.sh(f.ns, "nft flush ruleset; ip -4 route del default; ip -6 route del default")
		f.wantNoRoute(f.outboundFlows())
		f.connect(f.probes())
	})
}

func TestInnerNetworkReachesPrimaryAddress(t *testing.T) {
	protectedPods(t, func(_ *testing.T, f *trafficFixture) {
		inner := f.neighbour(f.ns, "172.17.0.2/16 fd17::2/64")
		f.sh(f.ns, "ip addr add 172.17.0.1/16 dev far; ip addr add fd17::1/64 dev far")
		f.sh(inner, "ip route add default via 172.17.0.1; ip route add default via fd17::1")
		f.connect(flows("an inner client", inner, dualStack{"172.17.0.2", "fd17::2"}, podAddrs()))
	})
}

func TestPodLowersRouteMTU(t *testing.T) {
	f := startTraffic(t, "nodelan")
	f.sh(f.ns, "ip route replace default via 10.1.0.1 mtu 1300; ip route replace default via fd01::1 mtu 1300")
	f.wantSegmentsWithin(1300, f.connect(slices.Concat(f.outboundFlows(), flows("another pod", f.cluster, peerAddrs(), podAddrs()))))
}

// An overlay has a smaller MTU than the secondary network whose route the replies would have taken.
func TestRepliesFitPrimaryMTU(t *testing.T) {
	f := startTraffic(t, asksDefault)
	f.sh(f.ns, "ip link set eth0 mtu 1400")
	conns := f.connect(f.inboundFlows())
	f.wantSegmentsWithin(1400, conns)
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
	f := startTraffic(t, "")
	plain := f.routing()
	for _, next := range []string{strings.Replace(asksDefault, "}]", `},{"name":"nodelan"}]`, 1), ""} {
		f.hotPlug(f.agent, asksDefault, 0)
		f.sh(f.ns, `nft flush ruleset; for v in -4 -6; do ip $v rule flush table 9479; done
			ip -4 rule add pref 32765 from 10.1.0.2 table 9479; ip -6 rule add pref 32765 from fd01::2 table 9479`)
		f.wantReceiver(f.cluster, f.boundFlows())
		open := f.connect(f.primaryFlows())
		f.ok("CHECK")
		f.hotPlug(f.agent, next, 0)
		f.wantAlive(open)
		if next != "" {
			f.wantReceiver(f.router, f.boundFlows())
		}
	}
	if diff := cmp.Diff(plain, f.routing()); diff != "" {
		t.Errorf("routing after detaching (-want +got):\n%s", diff)
	}
}

// While another process owns the table, the kernel rejects Weft's transaction as it does without nftables.
func TestProtectionWithoutNftables(t *testing.T) {
	f := newTraffic(t, "ptp")
	owner := exec.CommandContext(t.Context(), "nft", "--interactive")
	input, err := owner.StdinPipe()
	if err == nil {
		f.in(f.ns, func() { err = owner.Start() })
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = owner.Wait() })
	_, _ = io.WriteString(input, "add table inet weft-primary { flags owner; }\n")
	eventually.NoError(t, "the table", func() (err error) {
		f.in(f.ns, func() { err = exec.CommandContext(t.Context(), "nft", "list", "table", "inet", "weft-primary").Run() })
		return err
	})
	f.agent.Ask(asksDefault)
	if a := f.run("ADD"); a.status != 0 || !strings.Contains(a.stderr, "primary address may fail") {
		t.Fatalf("want ADD to succeed with a warning: %+v", a)
	}
	f.sh(f.router, "ip route add 10.1.0.2 via 198.51.100.50; ip route add fd01::2 via 2001:db8:1::50")
	f.wantReceiver(f.router, f.outboundFlows())
	f.connect(slices.Concat(f.probes(), flows("a Service", f.ns, dualStack{}, serviceAddrs())))
}
