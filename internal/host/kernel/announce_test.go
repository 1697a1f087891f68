// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package kernel_test

import (
	"errors"
	"net/netip"
	"os/exec"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/weftnet/weft/internal/eventually"
	"github.com/weftnet/weft/internal/host/kernel"
	"github.com/weftnet/weft/internal/host/kernel/kerneltest"
)

const (
	podMAC   = "02:00:00:00:00:01"
	otherMAC = "02:00:00:00:00:02"
	oldMAC   = "02:00:00:00:00:99"
)

// segment is a bridge in the test's own namespace, with a pod and another host on it. Both call their
// link net1. The pod's is down and has no address.
type segment struct {
	t                testing.TB
	host, pod, other *kernel.Netns
}

func newSegment(t testing.TB) *segment {
	t.Helper()
	s := &segment{t: t, pod: kerneltest.Netns(t), other: kerneltest.Netns(t)}
	var err error
	if s.host, err = kernel.OpenNetns("/proc/thread-self/ns/net"); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := errors.Join(s.host.RemoveLink("podport"), s.host.RemoveLink("otherport"), s.host.RemoveLink("segment"), s.host.Close()); err != nil {
			t.Error(err)
		}
	})
	if err := errors.Join(s.host.AddBridge("segment"), s.host.AddVeth("podport", s.pod, "net1"), s.host.AddVeth("otherport", s.other, "net1")); err != nil {
		t.Fatal(err)
	}
	s.ip(s.host, "link set segment up", "link set podport master segment up", "link set otherport master segment up")
	s.ip(s.pod, "link set net1 address "+podMAC)
	s.ip(s.other, "link set net1 address "+otherMAC+" up", "address add 10.0.0.1/24 dev net1", "address add fd00::1/64 dev net1 nodad")
	eventually.True(t, "the other host's link to forward", func() bool { return s.other.Announce("net1") == nil })
	return s
}

// ip runs commands of ip(8) in a namespace and returns their output.
func (s *segment) ip(ns *kernel.Netns, commands ...string) string {
	s.t.Helper()
	cmd := exec.Command("nsenter", "--net="+ns.Path(), "ip", "-batch", "-")
	cmd.Stdin = strings.NewReader(strings.Join(commands, "\n") + "\n")
	out, err := cmd.CombinedOutput()
	if err != nil {
		s.t.Fatalf("ip %q: %v: %s", commands, err, out)
	}
	return string(out)
}

// reuse gives the pod addresses that the other host knows under an old MAC.
func (s *segment) reuse(prefixes ...string) {
	s.t.Helper()
	for _, p := range prefixes {
		addr, _, _ := strings.Cut(p, "/")
		s.ip(s.other, "neighbour replace "+addr+" dev net1 nud stale lladdr "+oldMAC)
		if err := s.pod.AddAddr("net1", netip.MustParsePrefix(p)); err != nil {
			s.t.Fatal(err)
		}
	}
}

// cached counts the other host's neighbours with a MAC.
func (s *segment) cached(mac string) (n int) {
	s.t.Helper()
	for line := range strings.Lines(s.ip(s.other, "neighbour show dev net1")) {
		if strings.Contains(line, mac) && !strings.HasPrefix(line, "fe80") {
			n++
		}
	}
	return n
}

func (s *segment) announce() {
	s.t.Helper()
	if err := s.pod.AnnounceWhenForwarding(s.t.Context(), "net1"); err != nil {
		s.t.Fatal(err)
	}
}

func TestAnnounceUpdatesNeighbours(t *testing.T) {
	s := newSegment(t)
	s.ip(s.pod, "link set net1 up")
	addrs := []string{"10.0.0.7/24", "10.0.0.8/24", "10.0.0.9/25", "10.1.0.7/24", "fd00::7/64", "fd00::8/64"}
	s.reuse(addrs...)
	if got := s.cached(oldMAC); got != len(addrs) {
		t.Fatalf("%d addresses have the old MAC before the announcement, want %d", got, len(addrs))
	}
	s.announce()
	eventually.True(t, "every address to have the new MAC", func() bool { return s.cached(podMAC) == len(addrs) })
}

func TestAnnounceWaitsUntilLinkForwards(t *testing.T) {
	for name, c := range map[string]struct{ block, unblock string }{
		"no carrier":   {"link set podport down", "link set podport up"},
		"blocked port": {"link set podport type bridge_slave state 1", "link set podport type bridge_slave state 3"},
	} {
		t.Run(name, func(t *testing.T) {
			s := newSegment(t)
			s.ip(s.pod, "link set net1 up")
			s.reuse("10.0.0.7/24", "fd00::7/64")
			eventually.True(t, "the port to forward", func() bool {
				return strings.Contains(s.ip(s.host, "link show podport"), "state UP")
			})
			s.ip(s.host, c.block)
			eventually.True(t, "the pod's link to notice", func() bool {
				return name != "no carrier" || strings.Contains(s.ip(s.pod, "link show net1"), "NO-CARRIER")
			})
			if err := s.pod.Announce("net1"); !errors.Is(err, kernel.ErrNotForwarding) {
				t.Fatalf("got %v, want ErrNotForwarding", err)
			}
			done := make(chan error, 1)
			go func() { done <- s.pod.AnnounceWhenForwarding(t.Context(), "net1") }()
			s.ip(s.host, c.unblock)
			if err := <-done; err != nil {
				t.Fatal(err)
			}
			eventually.True(t, "both addresses to have the new MAC", func() bool { return s.cached(podMAC) == 2 })
		})
	}
}

func TestTentativeAddressIsAnnouncedOnceValid(t *testing.T) {
	for notify, want := range map[string]error{"0": kernel.ErrNotForwarding, "1": nil} {
		t.Run("ndisc_notify="+notify, func(t *testing.T) {
			s := newSegment(t)
			set := exec.Command("nsenter", "--net="+s.pod.Path(), "sh", "-c", "echo "+notify+" > /proc/sys/net/ipv6/conf/net1/ndisc_notify")
			if out, err := set.CombinedOutput(); err != nil {
				t.Fatalf("configure the link: %v: %s", err, out)
			}
			s.ip(s.pod, "link set net1 up")
			s.reuse("10.0.0.7/24")
			s.announce() // the link now forwards
			s.reuse("10.1.0.7/24")
			s.ip(s.other, "neighbour replace fd00::7 dev net1 nud stale lladdr "+oldMAC)
			s.ip(s.pod, "address add fd00::7/64 dev net1")
			err := s.pod.Announce("net1")
			if !errors.Is(err, want) && strings.Contains(s.ip(s.pod, "address show to fd00::7"), "tentative") {
				t.Fatalf("got %v, want %v", err, want)
			}
			eventually.True(t, "the IPv4 addresses not to wait", func() bool { return s.cached(podMAC) >= 2 })
			if err != nil {
				s.announce()
			}
			eventually.True(t, "the IPv6 address to follow", func() bool { return s.cached(podMAC) == 3 })
		})
	}
}

func TestNothingToAnnounceIsNoError(t *testing.T) {
	s := newSegment(t)
	s.reuse("10.0.0.7/24")
	for _, name := range []string{"net1", "lo", "missing"} {
		if err := s.pod.Announce(name); err != nil {
			t.Errorf("Announce(%s) = %v, want no error", name, err)
		}
	}
}

func (s *segment) probe(addrs ...string) ([]kernel.Conflict, error) {
	var all []netip.Addr
	for _, a := range addrs {
		all = append(all, netip.MustParseAddr(a))
	}
	return s.pod.Probe(s.t.Context(), "net1", all)
}

func TestProbeFindsOtherHost(t *testing.T) {
	s := newSegment(t)
	s.ip(s.host, "link set podport type bridge_slave hairpin on")
	s.ip(s.other, "neighbour replace 10.0.0.7 dev net1 nud stale lladdr "+oldMAC, "neighbour replace fd00::7 dev net1 nud stale lladdr "+oldMAC)
	for _, used := range []string{"10.0.0.1", "fd00::1"} {
		found, err := s.probe("10.0.0.7", used, "fd00::7")
		require.NoError(t, err)
		require.Len(t, found, 1)
		assert.Equal(t, used, found[0].Addr.String())
		assert.Equal(t, otherMAC, found[0].MAC.String())
	}
	found, err := s.probe("10.0.0.7", "fd00::7")
	assert.Empty(t, found, "free addresses")
	assert.NoError(t, err, "free addresses")
	assert.Zero(t, s.cached(podMAC), "entries that the probes changed in the other host's cache")
	assert.Empty(t, s.ip(s.pod, "link show net1 up"), "the link is still up")
}

func TestProbeWithoutCarrierIsAnError(t *testing.T) {
	s := newSegment(t)
	s.ip(s.host, "link set podport down")
	if found, err := s.probe("10.0.0.1"); len(found) > 0 || !errors.Is(err, kernel.ErrNotForwarding) {
		t.Errorf("got %v, %v; want ErrNotForwarding", found, err)
	}
}

// ipvlan delivers ARP replies by their target address, which a probe leaves empty.
func TestIPVLANAnnouncesAndProbesForIPv6(t *testing.T) {
	s := newSegment(t)
	skipUnlessMakes(t, s.pod, "ipvlan")
	s.ip(s.pod, "link set net1 name master0 up", "link add net1 link master0 type ipvlan mode l2")
	if found, err := s.probe("fd00::1"); len(found) != 1 || err != nil {
		t.Errorf("got %v, %v; want a conflict", found, err)
	}
	s.ip(s.pod, "link set net1 up")
	s.reuse("10.0.0.7/24", "fd00::7/64")
	s.announce()
	eventually.True(t, "both addresses to have the new MAC", func() bool { return s.cached(podMAC) == 2 })
}

// skipUnlessMakes skips the test if the kernel lacks a kind of link.
func skipUnlessMakes(t *testing.T, ns *kernel.Netns, kind string) {
	t.Helper()
	ok, err := ns.CanMake(kind)
	must(t, err)
	if !ok {
		t.Skipf("this kernel makes no %s links", kind)
	}
}
