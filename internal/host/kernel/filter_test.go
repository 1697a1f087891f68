// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package kernel_test

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/weftnet/weft/internal/eventually"
	"github.com/weftnet/weft/internal/host/filter"
	"github.com/weftnet/weft/internal/host/kernel"
	"github.com/weftnet/weft/internal/host/kernel/kerneltest"
)

// filtered is a pod with the addresses 10.0.0.2 and fd00::2 on net1. Its peer has 10.0.0.1, 10.0.0.3, fd00::1 and
// fd00::3. In a VM's launcher, the addresses are the guest's.
type filtered struct {
	*segment
	guest *kernel.Netns
	link  filter.Link
}

func newFiltered(t testing.TB) *filtered {
	t.Helper()
	f := &filtered{segment: newSegment(t), link: filter.Link{Name: "net1"}}
	f.ip(f.other, "address add 10.0.0.3/24 dev net1", "address add fd00::3/64 dev net1 nodad")
	f.setUp(f.pod)
	return f
}

func (f *filtered) setUp(guest *kernel.Netns) {
	f.guest = guest
	f.ip(guest, "address add 10.0.0.2/24 dev net1", "address add fd00::2/64 dev net1 nodad", "link set net1 up")
	eventually.True(f.t, "the pod's link to forward", func() bool { return guest.Announce("net1") == nil })
}

func (f *filtered) must(err error) {
	if f.t.Helper(); err != nil {
		f.t.Fatal(err)
	}
}

// set isolates both directions.
func (f *filtered) set(ingress, egress []filter.Allow) {
	f.t.Helper()
	f.link.Sides = [2]filter.Side{{Isolated: true, Allow: ingress}, {Isolated: true, Allow: egress}}
	_, err := f.pod.SetFilters([]filter.Link{f.link})
	f.must(err)
}

func allow(protocol uint8, from, to uint16, peers ...string) []filter.Allow {
	var ranges []filter.Range
	for _, p := range peers {
		ranges = append(ranges, filter.Range{From: netip.MustParseAddr(p), To: netip.MustParseAddr(p)})
	}
	return []filter.Allow{{Peers: filter.Join(ranges), Ports: []filter.Ports{{Protocol: protocol, From: from, To: to}}}}
}

func (f *filtered) netnsOf(address netip.Addr) *kernel.Netns {
	if strings.HasSuffix(address.String(), "2") {
		return f.guest
	}
	return f.other
}

// udp returns two connected sockets.
func (f *filtered) udp(from, to string) (ends [2]net.Conn) {
	f.t.Helper()
	addresses := [2]netip.AddrPort{netip.MustParseAddrPort(from), netip.MustParseAddrPort(to)}
	for i, own := range addresses {
		f.must(kernel.Within(f.netnsOf(own.Addr()), func() (err error) {
			ends[i], err = net.DialUDP("udp", net.UDPAddrFromAddrPort(own), net.UDPAddrFromAddrPort(addresses[1-i]))
			return err
		}))
		f.t.Cleanup(func() { ends[i].Close() })
	}
	return ends
}

// tcp opens a connection from an address to a port.
func (f *filtered) tcp(from, to string, timeout time.Duration) (ends [2]net.Conn, err error) {
	f.t.Helper()
	var listener net.Listener
	source := netip.MustParseAddr(from)
	f.must(kernel.Within(f.netnsOf(netip.MustParseAddrPort(to).Addr()), func() (err error) {
		listener, err = net.Listen("tcp", to)
		return err
	}))
	defer listener.Close()
	if err := kernel.Within(f.netnsOf(source), func() (err error) {
		ends[0], err = (&net.Dialer{Timeout: timeout, LocalAddr: &net.TCPAddr{IP: source.AsSlice()}}).Dial("tcp", to)
		return err
	}); err != nil {
		return ends, err
	}
	ends[1], err = listener.Accept()
	f.must(err)
	f.t.Cleanup(func() { ends[0].Close(); ends[1].Close() })
	return ends, nil
}

// passes sends a message that needs fragments over UDP.
func (f *filtered) passes(what string, from, to net.Conn) {
	f.t.Helper()
	message := make([]byte, 1)
	if _, udp := from.(*net.UDPConn); udp {
		message = make([]byte, 4000)
	}
	_, err := from.Write(message)
	to.SetReadDeadline(time.Now().Add(eventually.Timeout))
	if n, errRead := to.Read(message); err != nil || n != len(message) {
		f.t.Fatalf("%s: want the data to arrive: %v", what, errors.Join(err, errRead))
	}
}

func (f *filtered) dropped() [2]uint64 {
	f.t.Helper()
	counts, err := f.pod.Dropped([]filter.Link{f.link})
	f.must(err)
	return counts[0]
}

// drops waits until send has made the counter of a direction rise.
func (f *filtered) drops(what string, d filter.Direction, send func()) {
	f.t.Helper()
	before := f.dropped()[d]
	send()
	eventually.True(f.t, what+" to be dropped", func() bool { return f.dropped()[d] > before })
}

func (f *filtered) blocked(what string, d filter.Direction, from, to net.Conn) {
	f.t.Helper()
	f.drops(what, d, func() { from.Write([]byte{0}) })
	to.SetReadDeadline(time.Now().Add(10 * time.Millisecond))
	if _, err := to.Read(make([]byte, 1)); err == nil {
		f.t.Errorf("%s: the data arrived", what)
	}
}

// checkVerdicts also shows that an isolated link still finds its neighbours.
func (f *filtered) checkVerdicts() {
	f.set(append(allow(unix.IPPROTO_UDP, 80, 81, "10.0.0.1", "fd00::1"), allow(unix.IPPROTO_TCP, 90, 90, "10.0.0.1", "fd00::1")...), allow(unix.IPPROTO_UDP, 53, 53, "10.0.0.3", "fd00::3"))
	f.ip(f.guest, "neighbour flush all")
	f.ip(f.other, "neighbour flush all")
	for _, family := range []struct{ form, server, client string }{{"10.0.0.%d", "67", "68"}, {"[fd00::%d]", "547", "546"}} {
		a, pod, b := fmt.Sprintf(family.form, 1), fmt.Sprintf(family.form, 2), fmt.Sprintf(family.form, 3)
		for _, c := range [][2]string{{a + ":1000", pod + ":81"}, {pod + ":1001", b + ":53"}, {pod + ":" + family.client, a + ":" + family.server}} {
			ends := f.udp(c[0], c[1])
			f.passes(c[1], ends[0], ends[1])
			f.passes("the reply from "+c[1], ends[1], ends[0])
		}
		for d, all := range [2][][2]string{
			filter.Ingress: {{b + ":1002", pod + ":80"}, {a + ":1003", pod + ":82"}, {a + ":1004", pod + ":90"}, {b + ":54", pod + ":53"}},
			filter.Egress:  {{pod + ":1005", a + ":53"}, {pod + ":1006", b + ":55"}},
		} {
			for _, c := range all {
				ends := f.udp(c[0], c[1])
				f.blocked(c[0]+" to "+c[1], filter.Direction(d), ends[0], ends[1])
			}
		}
		ends, err := f.tcp(strings.Trim(a, "[]"), pod+":90", eventually.Timeout)
		f.must(err)
		f.passes("the reply over TCP", ends[1], ends[0])
		f.drops("a SYN", filter.Ingress, func() {
			if _, err := f.tcp(strings.Trim(b, "[]"), pod+":90", 200*time.Millisecond); err == nil {
				f.t.Errorf("%s could connect", b)
			}
		})
	}
}

func TestFilterJudgesPeersAndPorts(t *testing.T) { newFiltered(t).checkVerdicts() }

// newBridged returns the launcher of a VM. The lab VM has the modules. Another kernel may lack them, and must then
// refuse the filter as a whole.
func newBridged(t *testing.T) *filtered {
	t.Helper()
	f := newFiltered(t)
	f.link.Bridged = "net1-nic"
	if _, err := f.pod.SetFilters([]filter.Link{f.link}); err != nil {
		if kerneltest.InMachine() || !strings.Contains(err.Error(), "nf_conntrack_bridge") {
			t.Fatalf("got %v, want success or the module's name", err)
		}
		t.Skip("this kernel lacks a feature: ", err)
	}
	guest := kerneltest.Netns(t)
	f.must(errors.Join(f.pod.AddBridge("k6t"), f.pod.AddVeth("tap0", guest, "net1")))
	f.ip(f.pod, "link set net1 down", "address flush dev net1", "link set net1 name net1-nic master k6t", "link set net1-nic up", "link set tap0 master k6t up", "link set k6t up")
	f.setUp(guest)
	return f
}

func TestFilterOfBridgedVM(t *testing.T) {
	target := kerneltest.Netns(t) // it gets the pod's link, and so must outlast the segment
	f := newBridged(t)
	f.checkVerdicts()

	// The guest migrates to a launcher that has never seen its connection.
	open, err := f.tcp("10.0.0.1", "10.0.0.2:90", eventually.Timeout)
	f.must(err)
	source := f.pod
	f.pod = target
	_, err = f.pod.SetFilters([]filter.Link{f.link})
	f.must(errors.Join(err, f.pod.AddBridge("k6t")))
	f.ip(source, "link set net1-nic netns "+f.pod.Path(), "link set tap0 netns "+f.pod.Path())
	f.ip(f.pod, "link set net1-nic master k6t up", "link set tap0 master k6t up", "link set k6t up")
	f.passes("the guest's answer after a migration", open[1], open[0])
	f.passes("a request after a migration", open[0], open[1])
	denied := f.udp("10.0.0.3:2000", "10.0.0.2:2001")
	f.blocked("another host after a migration", filter.Ingress, denied[0], denied[1])
}

func TestConnectionsLastAsLongAsTheirPermission(t *testing.T) {
	f := newFiltered(t)
	inward, errIn := f.tcp("10.0.0.1", "10.0.0.2:80", eventually.Timeout)
	outward, errOut := f.tcp("10.0.0.2", "10.0.0.3:81", eventually.Timeout)
	denied, errDenied := f.tcp("10.0.0.3", "10.0.0.2:82", eventually.Timeout)
	f.must(errors.Join(errIn, errOut, errDenied))
	egress := allow(unix.IPPROTO_TCP, 81, 81, "10.0.0.3")
	f.set(append(allow(unix.IPPROTO_TCP, 80, 80, "10.0.0.1"), allow(unix.IPPROTO_UDP, 80, 80, "10.0.0.1")...), egress)
	f.passes("the pod's answer on a connection from before the filter", inward[1], inward[0])
	f.passes("the peer's answer on a connection from before the filter", outward[1], outward[0])
	f.blocked("a denied connection from before the filter", filter.Ingress, denied[0], denied[1])
	denied[0].(*net.TCPConn).SetLinger(0)
	denied[0].Close() // ends its retransmissions

	flow := f.udp("10.0.0.1:1000", "10.0.0.2:80")
	f.passes("a request", flow[0], flow[1])
	f.passes("a reply", flow[1], flow[0])
	f.set(nil, egress)
	f.blocked("a request without permission", filter.Ingress, flow[0], flow[1])
	f.blocked("a reply without permission", filter.Ingress, flow[1], flow[0])
	f.blocked("an open connection without permission", filter.Ingress, inward[0], inward[1])
	f.passes("a connection that is still allowed", outward[0], outward[1])
}

// GTP-U, SIP and NTP use one port at both ends, so a flow of one end has the tuple of the other's replies.
func TestAllowedFlowBetweenFixedPortsSurvivesAPolicyChange(t *testing.T) {
	for _, d := range filter.Directions() {
		t.Run(d.String()+" remains", func(t *testing.T) {
			f := newFiltered(t)
			rule := allow(unix.IPPROTO_UDP, 2152, 2152, "10.0.0.1")
			f.set(rule, rule)
			ends := f.udp("10.0.0.1:2152", "10.0.0.2:2152")
			allowed, withdrawn := ends[d], ends[1-d]
			f.passes("the first datagram", withdrawn, allowed)
			f.passes("its reply", allowed, withdrawn)
			var rules [2][]filter.Allow
			rules[d] = rule
			f.set(rules[filter.Ingress], rules[filter.Egress])
			f.blocked("the flow that has lost its permission", 1-d, withdrawn, allowed)
			f.passes("the flow that is still allowed", allowed, withdrawn)
			f.passes("its reply", withdrawn, allowed)
			f.set(nil, nil)
			f.blocked("the first end without any permission", 1-d, withdrawn, allowed)
			f.blocked("the second end without any permission", 1-d, allowed, withdrawn)
		})
	}
}

func TestNoPacketSlipsThroughUpdates(t *testing.T) {
	f := newFiltered(t)
	version := func(n uint16) {
		f.set(append(allow(unix.IPPROTO_UDP, 80, 80, "10.0.0.1"), allow(unix.IPPROTO_UDP, 100+n, 100+n, "10.0.0.3")...), nil)
	}
	version(0)
	good, bad := f.udp("10.0.0.1:1000", "10.0.0.2:80"), f.udp("10.0.0.3:1000", "10.0.0.2:81")
	var updates sync.WaitGroup
	done := make(chan struct{})
	sent := uint64(0)
	defer updates.Wait()
	updates.Go(func() {
		defer close(done)
		for n := range uint16(50) {
			version(n)
		}
	})
	for running := true; running; sent++ {
		bad[0].Write([]byte{0})
		f.passes("allowed data during updates", good[0], good[1])
		select {
		case <-done:
			running = false
		default:
		}
	}
	eventually.True(t, "every denied packet to be counted", func() bool { return f.dropped()[filter.Ingress] == sent })
}

// scattered returns n addresses that are not adjacent, and end below 10.0.0.0.
func scattered(n int) (all []string) {
	for ip := netip.MustParseAddr("9.0.0.0"); len(all) < n; ip = ip.Next().Next() {
		all = append(all, ip.String())
	}
	return all
}

// The width of the last range decides between a hash set and a set of intervals.
func TestLargeSetIsComplete(t *testing.T) {
	for _, from := range []string{"10.0.0.0", "9.255.0.0"} {
		t.Run(from, func(t *testing.T) {
			f := newFiltered(t)
			ingress := allow(unix.IPPROTO_UDP, 80, 81, scattered(3000)...)
			last := filter.Range{From: netip.MustParseAddr(from), To: netip.MustParseAddr("10.0.0.1")}
			ingress[0].Peers = append(ingress[0].Peers, last, filter.Everywhere()[1]) // a range without an end
			f.set(ingress, nil)
			for _, ends := range [][2]net.Conn{f.udp("10.0.0.1:1000", "10.0.0.2:80"), f.udp("[fd00::3]:1000", "[fd00::2]:80")} {
				f.passes("the last peer", ends[0], ends[1])
			}
			other := f.udp("10.0.0.3:1000", "10.0.0.2:81")
			f.blocked("another host", filter.Ingress, other[0], other[1])
		})
	}
}

func TestFilterRemovesOnlyPolicyTables(t *testing.T) {
	f := newFiltered(t)
	f.must(errors.Join(kernel.AddTable(f.pod, "multi_networkpolicy"), kernel.AddTable(f.pod, "own")))
	f.set(nil, nil)
	written, errSet := f.pod.SetFilters(nil)
	if tables, err := kernel.Tables(f.pod); !slices.Equal(tables, []string{"own"}) {
		t.Errorf("got %q and %v, want only the pod's own table", tables, errors.Join(errSet, err))
	}
	same, errSame := f.pod.FilterGeneration()
	f.must(kernel.AddTable(f.pod, "another"))
	if changed, err := f.pod.FilterGeneration(); errors.Join(errSame, err) != nil || same != written || changed == written {
		t.Errorf("the generations are %d, %d and %d, want only the new table to change it: %v", written, same, changed, errors.Join(errSame, err))
	}
}

func TestRemovalLeavesTheTableOfAnotherEnforcer(t *testing.T) {
	f := newFiltered(t)
	f.set(nil, nil)
	f.must(errors.Join(kernel.AddTable(f.pod, "multi_networkpolicy"), f.pod.RemoveFilters(), f.pod.RemoveFilters()))
	if tables, err := kernel.Tables(f.pod); !slices.Equal(tables, []string{"multi_networkpolicy"}) {
		t.Errorf("got %q and %v, want only the other enforcer's table", tables, err)
	}
}
