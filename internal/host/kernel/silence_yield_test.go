// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package kernel_test

import (
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/weftnet/weft/internal/eventually"
	"github.com/weftnet/weft/internal/host/kernel"
)

// yielding returns a segment whose pod has 10.0.0.7 and fd00::7, and yields them for timeout.
func yielding(t *testing.T, timeout time.Duration) *segment {
	t.Helper()
	s := newSegment(t)
	s.ip(s.pod, "link set net1 up", "address add 10.0.0.7/24 dev net1", "address add fd00::7/64 dev net1 nodad")
	s.wantDefended(2)
	if err := kernel.YieldFor(s.pod, "net1", timeout); err != nil {
		t.Fatal(err)
	}
	return s
}

// claim makes the other host announce an address, and then gives the address up again.
func (s *segment) claim(address string) {
	s.t.Helper()
	if err := s.other.AddAddr("net1", netip.MustParsePrefix(address)); err != nil {
		s.t.Fatal(err)
	}
	if err := s.other.Announce("net1"); err != nil {
		s.t.Fatal(err)
	}
	s.ip(s.other, "neighbour flush dev net1 nud all", "address delete "+address+" dev net1") // ends the repeats
}

// wantDefended waits until the pod answers ARP or neighbour discovery for that many of its addresses.
func (s *segment) wantDefended(want int) {
	s.t.Helper()
	eventually.True(s.t, "the pod to start or stop answering", func() bool {
		found, err := s.other.Probe(s.t.Context(), "net1", []netip.Addr{netip.MustParseAddr("10.0.0.7"), netip.MustParseAddr("fd00::7")})
		return err == nil && len(found) == want
	})
}

func TestYieldToAnnouncementOfEitherFamily(t *testing.T) {
	for _, address := range []string{"10.0.0.7/32", "fd00::7/128"} {
		for _, mac := range []string{otherMAC, podMAC} {
			t.Run(address+" from "+mac, func(t *testing.T) {
				s := yielding(t, time.Hour)
				s.ip(s.other, "link set net1 address "+mac)
				s.claim(address)
				s.ip(s.other, "link set net1 address "+otherMAC)
				s.wantDefended(0)
				if err := s.pod.Yield("net1"); err != nil {
					t.Fatal(err)
				}
				s.wantDefended(2)
			})
		}
	}
}

func TestYieldIgnoresOtherAddressesAndOwnEcho(t *testing.T) {
	s := yielding(t, time.Hour)
	s.claim("10.0.0.8/32")
	s.claim("fd00::8/128")
	s.wantDefended(2)

	s.ip(s.host, "link set podport type bridge_slave hairpin on")
	if err := s.pod.Yield("net1"); err != nil {
		t.Fatal(err)
	}
	s.announce()
	s.wantDefended(2)
}

func TestYieldEndsByItselfOrByRenaming(t *testing.T) {
	s := yielding(t, 2*time.Second)
	s.claim("10.0.0.7/32")
	s.wantDefended(0)
	s.wantDefended(2)

	if err := s.pod.Yield("net1"); err != nil {
		t.Fatal(err)
	}
	s.ip(s.pod, "link set net1 down", "link set net1 name net1-nic up", "address replace fd00::7/64 dev net1-nic nodad")
	eventually.True(t, "the port to forward", func() bool { return strings.Contains(s.ip(s.host, "link show podport"), "state UP") })
	s.claim("10.0.0.7/32")
	s.wantDefended(2)
}

func TestDiscardingStopsPacketSockets(t *testing.T) {
	s := newSegment(t)
	s.ip(s.pod, "link set net1 up")
	for _, discard := range []bool{false, true, false} {
		if err := s.pod.SetDiscarding("net1", discard); err != nil {
			t.Fatal(err)
		}
		if found, err := s.probe("10.0.0.1", "fd00::1"); err != nil || discard != (len(found) == 0) {
			t.Errorf("with discard %t, the probes found %v: %v", discard, found, err)
		}
	}
}
