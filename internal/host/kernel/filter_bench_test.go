// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package kernel_test

import (
	"fmt"
	"net/netip"
	"slices"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/weftnet/weft/internal/eventually"
	"github.com/weftnet/weft/internal/host/filter"
)

// freeingRules is a pause before a measurement, in which the kernel frees old rules.
const freeingRules = 50 * time.Millisecond

// flow returns a function that sends one UDP packet into the pod, and receives it.
func (f *filtered) flow(from, to string) (send func()) {
	ends := f.udp(from, to)
	f.passes("the first packet", ends[0], ends[1])
	f.must(ends[1].SetReadDeadline(time.Now().Add(5 * time.Minute)))

	packet := make([]byte, 64)
	return func() {
		_, errWrite := ends[0].Write(packet)
		if _, err := ends[1].Read(packet); errWrite != nil || err != nil {
			f.t.Fatal(errWrite, err)
		}
	}
}

// BenchmarkFilteredPacket times one UDP packet from a peer into the pod. The last rule allows it.
func BenchmarkFilteredPacket(b *testing.B) {
	for _, c := range []struct{ rules, peers int }{{0, 0}, {1, 1}, {10, 1}, {100, 1}, {1, 10000}} {
		b.Run(fmt.Sprintf("rules=%d/peers=%d", c.rules, c.peers), func(b *testing.B) {
			f := newFiltered(b)
			var ingress []filter.Allow
			for n := range uint16(c.rules) {
				port := 79 + uint16(c.rules) - n
				ingress = append(ingress, allow(unix.IPPROTO_UDP, port, port, append(scattered(c.peers-1), "10.0.0.1")...)...)
			}
			if c.rules > 0 {
				f.set(ingress, nil)
			}

			send := f.flow("10.0.0.1:1000", "10.0.0.2:80")
			for b.Loop() {
				send()
			}
		})
	}
}

func (f *filtered) closeDetourOnPrimary() {
	f.link.CloseDetours([]filter.PodLink{
		{Name: "eth0", Ungoverned: true},
		{Name: "net1", Addresses: []netip.Addr{netip.MustParseAddr("10.0.0.2"), netip.MustParseAddr("fd00::2")}},
	})
}

func median(all []time.Duration) time.Duration { return slices.Sorted(slices.Values(all))[len(all)/2] }

// BenchmarkSecondFilterWrite times the write that follows once a new link's addresses are known, beside the first.
func BenchmarkSecondFilterWrite(b *testing.B) {
	for _, peers := range []int{10, 1000} {
		b.Run(fmt.Sprint("peers=", peers), func(b *testing.B) {
			f := newFiltered(b)
			f.link.Sides[filter.Ingress] = filter.Side{Isolated: true, Allow: allow(unix.IPPROTO_UDP, 80, 80, scattered(peers)...)}
			unaddressed := f.link
			f.closeDetourOnPrimary()
			timed := func(write func([]filter.Link) (uint32, error), links ...filter.Link) time.Duration {
				time.Sleep(freeingRules)
				start := time.Now()
				_, err := write(links)
				f.must(err)
				return time.Since(start)
			}

			var first, second []time.Duration
			for b.Loop() {
				first = append(first, timed(f.pod.SetFilters, unaddressed))
				second = append(second, timed(f.pod.AddDetours, f.link))
				f.must(f.pod.RemoveFilters())
			}

			b.ReportMetric(0, "ns/op")
			b.ReportMetric(median(first).Seconds()*1000, "ms-first")
			b.ReportMetric(median(second).Seconds()*1000, "ms-second")
		})
	}
}

// BenchmarkPrimaryPacket times a UDP packet for the primary address of a pod whose dual-stack secondary link has a
// filter. Each round sends packets without any filter, with one that ignores eth0, and with the whole filter.
func BenchmarkPrimaryPacket(b *testing.B) {
	const packets = 2000
	f := newFiltered(b)
	f.addSibling("eth0")
	f.ip(f.pod, "address add 10.0.1.2/24 dev eth0", "link set eth0 address "+siblingMAC+" up")
	f.ip(f.other, "address add 10.0.1.1/24 dev net1", "neighbour replace 10.0.1.2 dev net1 lladdr "+siblingMAC)
	eventually.True(b, "eth0 to forward", func() bool { return f.pod.Announce("eth0") == nil })
	send := f.flow("10.0.1.1:1000", "10.0.1.2:80")

	f.link.Sides[filter.Ingress].Isolated = true
	ignoring := f.link
	f.closeDetourOnPrimary()
	states := []struct {
		unit  string
		links []filter.Link
		took  []time.Duration
	}{
		{unit: "ns-unfiltered"},
		{unit: "ns-ignoring-eth0", links: []filter.Link{ignoring}},
		{unit: "ns-filtered", links: []filter.Link{f.link}},
	}

	for b.Loop() {
		for i, s := range states {
			_, err := f.pod.SetFilters(s.links)
			f.must(err)
			time.Sleep(freeingRules)

			start := time.Now()
			for range packets {
				send()
			}
			states[i].took = append(s.took, time.Since(start)/packets)
		}
	}

	b.ReportMetric(0, "ns/op")
	for _, s := range states {
		b.ReportMetric(float64(median(s.took)), s.unit)
	}
}
