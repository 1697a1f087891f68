// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package handover_test

import (
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"os/exec"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/weftnet/weft/api/v2alpha1"
	"github.com/weftnet/weft/internal/dra/device"
	"github.com/weftnet/weft/internal/dra/handover"
	"github.com/weftnet/weft/internal/eventually"
	"github.com/weftnet/weft/internal/host/kernel"
	"github.com/weftnet/weft/internal/host/kernel/kerneltest"
	"github.com/weftnet/weft/internal/ipam"
)

// onPeer runs ip(8) in the namespace of the links' other ends.
func (r *real) onPeer(t *testing.T, commands ...string) string {
	t.Helper()
	cmd := exec.Command("nsenter", "--net="+r.peers.Path(), "ip", "-batch", "-")
	cmd.Stdin = strings.NewReader(strings.Join(commands, "\n") + "\n")
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("ip %q: %v: %s", commands, err, out)
	}
	return string(out)
}

// The link gets carrier only after the hand-over, as a NIC's does. A bridge keeps the neighbour's cache meanwhile.
func TestReusedAddressesAreAnnouncedOnceTheLinkHasCarrier(t *testing.T) {
	r := newReal(t, 1)
	row := r.rows[0]
	row.Config.IPv4Addr = "192.0.2.10/24"
	row.Addrs = []netip.Prefix{netip.MustParsePrefix("2001:db8::10/64")}
	r.store.Put(row)
	r.onPeer(t, "link add lan type bridge", "link add keep type veth peer keep2", "link set keep master lan up", "link set keep2 up",
		"link set lan address 02:00:00:00:00:02 up", "link set peer1 master lan", "address add 192.0.2.1/24 dev lan", "address add 2001:db8::1/64 dev lan nodad",
		"neighbour add 192.0.2.10 dev lan nud stale lladdr 02:00:00:00:00:99", "neighbour add 2001:db8::10 dev lan nud stale lladdr 02:00:00:00:00:99")
	given, err := r.h.Attach(t.Context(), sandboxAt("s1", kerneltest.RemovableNetns(t)))
	check(t, err)
	r.onPeer(t, "link set peer1 up")
	eventually.NoError(t, "the neighbour to learn the new MAC", func() error {
		if got := r.onPeer(t, "neighbour show 192.0.2.10", "neighbour show 2001:db8::10"); strings.Count(got, given[0].MAC) != 2 {
			return fmt.Errorf("want %s twice in:\n%s", given[0].MAC, got)
		}
		return nil
	})
}

func TestAnnouncementsCanBeTurnedOff(t *testing.T) {
	for _, off := range []bool{false, true} {
		r := newRig(t)
		r.prepare(device.Dummy, `{"Name":"dummy0"}`, "c1", "p1", v2alpha1.DeviceConfig{IPv4Addr: "192.0.2.10/24"})
		h, err := handover.New(handover.Config{StateDir: r.dir, Managers: r.managers, Store: r.store, Kernel: r.kernel, NoAnnouncements: off, Log: slog.New(slog.DiscardHandler)})
		must(t, err)
		s, _ := r.sandbox("s1")
		_, err = h.Attach(t.Context(), s)
		must(t, errors.Join(err, h.Close())) // Close waits for the first announcement
		if announced := r.kernel.Count("Announce") > 0; announced == off {
			t.Errorf("with NoAnnouncements %t, announced is %t", off, announced)
		}
	}
}

func TestProbeRefusesAnotherHostsAddress(t *testing.T) {
	r := newReal(t, 1)
	r.onPeer(t, "link set peer1 address 02:00:00:00:00:02 up", "address add 192.0.2.1/24 dev peer1")
	path := kerneltest.RemovableNetns(t)
	for _, c := range []struct{ address, want string }{
		{"192.0.2.1/24", "address 192.0.2.1 is already used by the host with MAC 02:00:00:00:00:02"}, {"192.0.2.2/24", "<nil>"},
	} {
		row := r.rows[0]
		row.Probe = true
		row.Addrs = []netip.Prefix{netip.MustParsePrefix(c.address)}
		r.store.Put(row)
		if _, err := r.h.Attach(t.Context(), sandboxAt("s1", path)); !strings.Contains(fmt.Sprint(err), c.want) {
			t.Errorf("%s: got %v, want %q", c.address, err, c.want)
		}
	}
}

func TestDefaultCheckFindsOnlyARealOwnerOfAPickedAddress(t *testing.T) {
	address := netip.MustParsePrefix("192.0.2.7/24")
	for name, c := range map[string]struct{ peer, want string }{
		"a host":  {"address add 192.0.2.7/24 dev peer1", "address 192.0.2.7 is already used by the host with MAC 02:00:00:00:00:02"},
		"a proxy": {"route add local 192.0.2.0/24 dev peer1", "<nil>"},
		"nobody":  {"address add 192.0.2.1/24 dev peer1", "<nil>"},
	} {
		t.Run(name, func(t *testing.T) {
			r := newReal(t, 1)
			r.onPeer(t, "link set peer1 address 02:00:00:00:00:02 up", c.peer)
			row := r.rows[0]
			row.Addrs = []netip.Prefix{address}
			row.Picked = ipam.Picks{address.Addr(): {netip.MustParseAddr("192.0.2.1"), netip.MustParseAddr("192.0.2.254")}}
			r.store.Put(row)

			_, err := r.h.Attach(t.Context(), sandboxAt("s1", kerneltest.RemovableNetns(t)))

			assert.Contains(t, fmt.Sprint(err), c.want)
		})
	}
}

func TestMigrationTargetIsSilentUntilTheVMArrives(t *testing.T) {
	r := newReal(t, 1)
	r.migrating.Store(true)
	row := r.rows[0]
	row.Probe = true
	row.Addrs = []netip.Prefix{netip.MustParsePrefix("192.0.2.10/24")}
	r.store.Put(row)
	r.onPeer(t, "link set peer1 up", "address add 192.0.2.1/24 dev peer1", "address add 192.0.2.10/32 dev peer1") // the VM would answer a probe
	given, err := r.h.Attach(t.Context(), sandboxAt("s1", kerneltest.RemovableNetns(t)))
	check(t, err)
	r.onPeer(t, "address delete 192.0.2.10/32 dev peer1")
	conn, err := r.peers.ListenUDP(t.Context(), "peer1", netip.MustParseAddrPort("192.0.2.1:9"))
	check(t, err)
	defer conn.Close()
	_, err = conn.WriteTo([]byte{0}, net.UDPAddrFromAddrPort(netip.MustParseAddrPort("192.0.2.10:9"))) // a veth answers ARP during the call
	check(t, err)
	if got := r.onPeer(t, "neighbour show 192.0.2.10"); got == "" || strings.Contains(got, given[0].MAC) {
		t.Errorf("got %q, want an unanswered ARP request", got)
	}
	r.onPeer(t, "neighbour replace 192.0.2.10 dev peer1 nud stale lladdr 02:00:00:00:00:99")
	r.migrating.Store(false)
	eventually.True(t, "the neighbour to learn the new MAC", func() bool { return strings.Contains(r.onPeer(t, "neighbour show 192.0.2.10"), given[0].MAC) })
}

func TestRestartedAgentRenewsAndEndsTheSilence(t *testing.T) {
	r := newReal(t, 1)
	r.migrating.Store(true)
	ns := kernel.Namespace{Path: kerneltest.RemovableNetns(t)}
	_, err := r.h.Attach(t.Context(), sandboxAt("s1", ns.Path))
	check(t, err)
	silenced := func() bool {
		is, err := r.kernel.Silenced(ns, "net0")
		check(t, err)
		return is
	}
	check(t, r.h.Close())
	// The first poll after Recover waits until the silence is gone, as if it had expired.
	expired := make(chan struct{})
	r.config.Migrating = func(string) (bool, bool) {
		<-expired
		return r.migrating.Load(), true
	}
	r.h, err = handover.New(r.config)
	check(t, err)
	err = errors.Join(r.h.Recover(t.Context()), r.kernel.SetSilent(ns, "net0", false))
	close(expired)
	check(t, err)
	eventually.True(t, "the silence to be renewed", silenced)
	r.migrating.Store(false)
	eventually.True(t, "the silence to end", func() bool { return !silenced() })
}
