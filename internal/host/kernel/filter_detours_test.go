// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package kernel_test

import (
	"errors"
	"net"
	"net/netip"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/weftnet/weft/internal/eventually"
	"github.com/weftnet/weft/internal/host/filter"
)

func TestFilterJudgesPacketsOnAnotherLink(t *testing.T) {
	f := newFiltered(t)
	f.addSibling("net2")

	f.checkDetours(filter.Link{Name: "net2"})
}

func TestFilterJudgesPacketsOnAVMsOtherLink(t *testing.T) {
	f := newBridged(t)
	f.addSibling("net2-nic")
	f.must(errors.Join(f.pod.AddBridge("k6t2"), f.pod.AddVeth("tap2", f.guest, "net2")))
	f.ip(f.pod, "link set net2-nic master k6t2 up", "link set tap2 master k6t2 up", "link set k6t2 up")

	f.checkDetours(filter.Link{Name: "net2", Bridged: "net2-nic"})
}

// addSibling gives the pod a second link on the segment.
func (f *filtered) addSibling(name string) {
	f.must(f.host.AddVeth("siblingport", f.pod, name))
	f.t.Cleanup(func() { f.must(f.host.RemoveLink("siblingport")) })
	f.ip(f.host, "link set siblingport master segment up")
}

// checkDetours has the peer send everything to net2, as after an ARP reply from that link.
func (f *filtered) checkDetours(sibling filter.Link) {
	const siblingMAC = "02:00:00:00:00:99"
	f.ip(f.guest, "link set net2 address "+siblingMAC+" up", "address add 10.0.1.2/24 dev net2",
		"neighbour replace fd00::1 dev net1 lladdr "+otherMAC) // the peer would advertise itself to the wrong link
	f.ip(f.other, "address add 10.0.1.1/24 dev net1")
	for _, address := range []string{"10.0.0.2", "fd00::2", "10.0.1.2"} {
		f.ip(f.other, "neighbour replace "+address+" dev net1 lladdr "+siblingMAC)
	}
	eventually.True(f.t, "the second link to forward", func() bool { return f.guest.Announce("net2") == nil })

	f.link.Sides[filter.Ingress] = filter.Side{Isolated: true, Allow: allow(unix.IPPROTO_UDP, 80, 80, "10.0.0.1", "fd00::1")}
	f.link.CloseDetours([]filter.Secondary{
		{Name: "net1", Bridged: f.link.Bridged, Addresses: []netip.Addr{netip.MustParseAddr("10.0.0.2"), netip.MustParseAddr("fd00::2")}},
		{Name: "net2", Bridged: sibling.Bridged, Addresses: []netip.Addr{netip.MustParseAddr("10.0.1.2")}},
	})
	allowed := [][2]net.Conn{f.udp("10.0.0.1:1000", "10.0.0.2:80"), f.udp("[fd00::1]:1000", "[fd00::2]:80"), f.udp("10.0.1.1:1000", "10.0.1.2:81")}
	denied := [][2]net.Conn{f.udp("10.0.0.1:1001", "10.0.0.2:81"), f.udp("[fd00::1]:1001", "[fd00::2]:81")}

	// In the second round, the other link has a filter that accepts everything.
	for _, links := range [][]filter.Link{{f.link}, {sibling, f.link}} {
		_, err := f.pod.SetFilters(links)
		f.must(err)

		for _, ends := range allowed {
			f.passes(ends[0].RemoteAddr().String(), ends[0], ends[1])
			f.passes("the reply from "+ends[0].RemoteAddr().String(), ends[1], ends[0])
		}
		for _, ends := range denied {
			f.blocked(ends[0].RemoteAddr().String(), filter.Ingress, ends[0], ends[1])
		}
	}
}
