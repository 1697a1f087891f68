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

const siblingMAC = "02:00:00:00:00:99"

func TestFilterJudgesPacketsOnAnotherLink(t *testing.T) {
	f := newFiltered(t)
	f.addSibling("net2")
	sibling := filter.PodLink{Name: "net2"}

	f.checkDetours(sibling)
	f.checkRepliesEndWithTheirPermission()
}

func TestFilterJudgesPacketsOnAVMsOtherLink(t *testing.T) {
	f := newBridged(t)
	sibling := filter.PodLink{Name: "net2", Bridged: "net2-nic"}
	f.addBridgedSibling(sibling)

	f.checkDetours(sibling)
	f.checkRepliesEndWithTheirPermission()
}

func TestFilterJudgesRequestsOnThePrimaryLink(t *testing.T) {
	f := newFiltered(t)
	f.addSibling("eth0")

	f.checkDetours(filter.PodLink{Name: "eth0", Ungoverned: true})
	f.checkRepliesPassOnPrimary()
}

func TestFilterJudgesRequestsOnAVMsPrimaryLink(t *testing.T) {
	f := newBridged(t)
	primary := filter.PodLink{Name: "eth0", Bridged: "eth0-nic", Ungoverned: true}
	f.addBridgedSibling(primary)

	f.checkDetours(primary)
	f.checkRepliesPassOnPrimary()
}

// addBridgedSibling gives the guest a second NIC on the segment, as KubeVirt's bridge binding does.
func (f *filtered) addBridgedSibling(l filter.PodLink) {
	f.addSibling(l.Bridged)
	f.must(errors.Join(f.pod.AddBridge("k6t2"), f.pod.AddVeth("tap2", f.guest, l.Name)))
	f.ip(f.pod, "link set "+l.Bridged+" master k6t2 up", "link set tap2 master k6t2 up", "link set k6t2 up")
}

// addSibling gives the pod a second link on the segment.
func (f *filtered) addSibling(name string) {
	f.must(f.host.AddVeth("siblingport", f.pod, name))
	f.t.Cleanup(func() { f.must(f.host.RemoveLink("siblingport")) })
	f.ip(f.host, "link set siblingport master segment up")
}

// checkDetours has the peer send everything to the sibling, as after an ARP reply from that link.
func (f *filtered) checkDetours(sibling filter.PodLink) {
	f.ip(f.guest, "link set "+sibling.Name+" address "+siblingMAC+" up", "address add 10.0.1.2/24 dev "+sibling.Name,
		"neighbour replace fd00::1 dev net1 lladdr "+otherMAC) // the peer would advertise itself to the wrong link
	f.ip(f.other, "address add 10.0.1.1/24 dev net1")
	for _, address := range []string{"10.0.0.2", "fd00::2", "10.0.1.2"} {
		f.ip(f.other, "neighbour replace "+address+" dev net1 lladdr "+siblingMAC)
	}
	eventually.True(f.t, "the second link to forward", func() bool { return f.guest.Announce(sibling.Name) == nil })

	f.link.Sides[filter.Ingress] = filter.Side{Isolated: true, Allow: allow(unix.IPPROTO_UDP, 80, 80, "10.0.0.1", "fd00::1")}
	sibling.Addresses = []netip.Addr{netip.MustParseAddr("10.0.1.2")}
	f.link.CloseDetours([]filter.PodLink{
		{Name: "net1", Bridged: f.link.Bridged, Addresses: []netip.Addr{netip.MustParseAddr("10.0.0.2"), netip.MustParseAddr("fd00::2")}},
		sibling,
	})
	allowed := [][2]net.Conn{f.udp("10.0.0.1:1000", "10.0.0.2:80"), f.udp("[fd00::1]:1000", "[fd00::2]:80"), f.udp("10.0.1.1:1000", "10.0.1.2:81")}
	denied := [][2]net.Conn{f.udp("10.0.0.1:1001", "10.0.0.2:81"), f.udp("[fd00::1]:1001", "[fd00::2]:81")}

	// The first round adds the detours afterwards. In the last, the other link has a filter that accepts everything.
	unaddressed := f.link
	unaddressed.Detours = filter.Detours{}
	_, err := f.pod.SetFilters([]filter.Link{unaddressed})
	f.must(err)
	for _, round := range []struct {
		write func([]filter.Link) (uint32, error)
		links []filter.Link
	}{
		{f.pod.AddDetours, []filter.Link{f.link}},
		{f.pod.SetFilters, []filter.Link{f.link}},
		{f.pod.SetFilters, []filter.Link{{Name: sibling.Name, Bridged: sibling.Bridged}, f.link}},
	} {
		_, err := round.write(round.links)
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

// checkRepliesEndWithTheirPermission follows checkDetours. The pod sends through net1, and is answered on the sibling.
func (f *filtered) checkRepliesEndWithTheirPermission() {
	f.set(nil, allow(unix.IPPROTO_UDP, 53, 53, "10.0.0.1"))
	ends := f.udp("10.0.0.2:1002", "10.0.0.1:53")
	f.passes("a request of the pod", ends[0], ends[1])
	f.passes("its reply", ends[1], ends[0])

	f.set(nil, nil)
	f.blocked("a reply without permission", filter.Egress, ends[1], ends[0])
}

// checkRepliesPassOnPrimary follows checkDetours. The policies of net1 allow nothing.
func (f *filtered) checkRepliesPassOnPrimary() {
	f.set(nil, nil)

	ends := f.udp("10.0.0.2:1002", "10.0.1.1:53")
	f.passes("a request from the secondary address through eth0", ends[0], ends[1])
	f.passes("its reply", ends[1], ends[0])

	probe, err := f.tcp("10.0.1.1", "10.0.1.2:8080", eventually.Timeout)
	f.must(err)
	f.passes("the answer to a probe", probe[1], probe[0])

	denied := f.udp("10.0.1.1:1003", "10.0.0.2:82")
	f.blocked("a request from the primary network", filter.Ingress, denied[0], denied[1])
}
