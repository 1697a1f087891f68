// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package kernel_test

import (
	"errors"
	"io"
	"net/netip"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/weftnet/weft/internal/host/kernel"
	"github.com/weftnet/weft/internal/host/kernel/kerneltest"
)

var guestMAC = [6]byte{2, 0, 0, 0, 0, 1}

// listenTap listens for guestMAC on a tap that is a bridge port, as in a launcher pod.
func listenTap(t *testing.T) (launcher *kernel.Netns, wire *os.File, tap *kernel.Tap) {
	t.Helper()
	launcher = kerneltest.Netns(t)
	wire = kerneltest.Tap(t, launcher, "tap0")
	must(t, errors.Join(launcher.AddBridge("k6t"), launcher.SetUp("k6t", true)))
	must(t, kernel.With(kernel.Namespace{Path: launcher.Path()}, func(_ *kernel.Netns, h *netlink.Handle) error {
		port, err := h.LinkByName("tap0")
		if err != nil {
			return err
		}
		return h.LinkSetMaster(port, &netlink.Bridge{Name: "k6t"})
	}))
	tap, err := launcher.ListenTap("tap0", guestMAC)
	must(t, err)
	timeout := time.AfterFunc(time.Minute, func() { tap.Close() })
	t.Cleanup(func() {
		timeout.Stop()
		tap.Close()
	})
	return launcher, wire, tap
}

// packetsUntil returns the result of each packet before the one that claims last.
func packetsUntil(t *testing.T, tap *kernel.Tap, last netip.Addr) (all []netip.Addr) {
	t.Helper()
	for {
		addr, err := tap.Next()
		if err != nil {
			t.Fatalf("got %v and then %v, want %s", all, err, last)
		}
		if addr == last {
			return all
		}
		all = append(all, addr)
	}
}

// The guest is a namespace whose frames are copied to and from the tap, as QEMU does.
func TestTapShowsAddressesOfLinuxGuest(t *testing.T) {
	launcher, wire, tap := listenTap(t)
	guest := kerneltest.Netns(t)
	nic := kerneltest.Tap(t, guest, "eth0")
	go io.Copy(struct{ io.Writer }{wire}, struct{ io.Reader }{nic})
	go io.Copy(struct{ io.Writer }{nic}, struct{ io.Reader }{wire})
	addWithDAD := func(prefix string) {
		must(t, kernel.With(kernel.Namespace{Path: guest.Path()}, func(_ *kernel.Netns, h *netlink.Handle) error {
			link, err := h.LinkByName("eth0")
			addr, parseErr := netlink.ParseAddr(prefix)
			if err := errors.Join(err, parseErr); err != nil {
				return err
			}
			return errors.Join(h.LinkSetHardwareAddr(link, guestMAC[:]), h.AddrAdd(link, addr))
		}))
	}
	var own []netip.Addr
	want := func(addr netip.Addr) {
		t.Helper()
		for _, got := range packetsUntil(t, tap, addr) {
			if got.IsValid() && !slices.Contains(own, got) {
				t.Errorf("got %s, want only the guest's addresses %v", got, own)
			}
		}
		own = append(own, addr)
	}
	addWithDAD("fd00:9::7/64")
	want(netip.MustParseAddr("fd00:9::7"))

	// Each subnet is new, so that its first packet makes the sender resolve the receiver.
	for _, c := range []struct {
		guest, neighbour string
		guestAsks        bool
	}{
		{"192.0.2.7/24", "192.0.2.1/24", true},
		{"198.51.100.7/24", "198.51.100.1/24", false},
		{"fd00:1::7/64", "fd00:1::1/64", true},
		{"fd00:2::7/64", "fd00:2::1/64", false},
	} {
		from, to := netip.MustParsePrefix(c.guest), netip.MustParsePrefix(c.neighbour)
		must(t, errors.Join(guest.AddAddr("eth0", from), launcher.AddAddr("k6t", to)))
		sender, addr := guest, from.Addr()
		if !c.guestAsks {
			sender, from, to = launcher, to, from
		}
		conn, err := sender.ListenUDP(t.Context(), "", netip.AddrPortFrom(from.Addr(), 0))
		must(t, err)
		_, err = conn.WriteToUDPAddrPort([]byte("x"), netip.AddrPortFrom(to.Addr(), 9))
		must(t, errors.Join(err, conn.Close()))
		want(addr)
	}
}

func TestTapIgnoresOtherPackets(t *testing.T) {
	launcher, wire, tap := listenTap(t)
	addr, last := netip.MustParseAddr("192.0.2.66"), netip.MustParseAddr("192.0.2.7")
	patched := func(at int, b ...byte) []byte {
		frame := kerneltest.ARP(guestMAC, addr)
		copy(frame[at:], b)
		return frame
	}
	ipv6 := func(next, hopLimit, kind byte, target string) []byte {
		header := []byte{0x86, 0xdd, 0x60, 0, 0, 0, 0, 24, next, hopLimit}
		return slices.Concat(patched(0)[:12], header, make([]byte, 32), []byte{kind, 0, 0, 0, 0, 0, 0, 0}, netip.MustParseAddr(target).AsSlice())
	}
	// send returns the packets that get through the kernel's filter.
	send := func(frame []byte) []netip.Addr {
		for _, f := range [][]byte{frame, kerneltest.ARP(guestMAC, last)} {
			_, err := wire.Write(f)
			must(t, err)
		}
		return packetsUntil(t, tap, last)
	}
	for name, frame := range map[string][]byte{
		"a nested guest":       kerneltest.ARP([6]byte{2, 0, 0, 0, 0, 2}, addr),
		"another MAC's prefix": kerneltest.ARP([6]byte{6, 0, 0, 0, 0, 1}, addr),
		"IPv4":                 patched(12, 8, 0),
		"UDP":                  ipv6(unix.IPPROTO_UDP, 255, 136, "fd00::66"),
		"an echo request":      ipv6(unix.IPPROTO_ICMPV6, 255, 128, "fd00::66"),
		"a forwarded packet":   ipv6(unix.IPPROTO_ICMPV6, 254, 136, "fd00::66"),
	} {
		if got := send(frame); len(got) > 0 {
			t.Errorf("%s: read %v, want the kernel to discard it", name, got)
		}
	}
	for name, frame := range map[string][]byte{
		"an ARP probe":           patched(28, 0, 0, 0, 0),
		"ARP for another MAC":    patched(27, 2),
		"another protocol's ARP": patched(16, 0x80),
		"truncated ARP":          patched(0)[:41],
		"IPv4 link-local":        patched(28, 169, 254),
		"multicast":              patched(28, 224),
		"IPv6 link-local":        ipv6(unix.IPPROTO_ICMPV6, 255, 136, "fe80::1"),
		"IPv4-mapped":            ipv6(unix.IPPROTO_ICMPV6, 255, 136, "::ffff:192.0.2.66"),
		"truncated IPv6":         ipv6(unix.IPPROTO_ICMPV6, 255, 136, "fd00::66")[:77],
	} {
		if got := send(frame); !slices.Equal(got, []netip.Addr{{}}) {
			t.Errorf("%s: got %v, want one packet without an address", name, got)
		}
	}

	// KubeVirt leaves the guest's MAC on links in the pod, and a migration's source has it too.
	fd, err := kernel.SocketIn(kernel.Namespace{Path: launcher.Path()}, func() (int, error) { return unix.Socket(unix.AF_PACKET, unix.SOCK_RAW, 0) })
	must(t, err)
	defer unix.Close(fd)
	links, err := launcher.Links()
	must(t, err)
	port := links[slices.IndexFunc(links, func(l kernel.Link) bool { return l.Name == "tap0" })]
	must(t, unix.Sendto(fd, patched(0), 0, &unix.SockaddrLinklayer{Ifindex: port.Index}))
	if got := send(patched(12, 8, 0)); len(got) > 0 {
		t.Errorf("read %v, want no packet that was sent to the guest", got)
	}
}

func TestTapQueuesLittleOfAFlood(t *testing.T) {
	_, wire, tap := listenTap(t)
	const sent, most = 5000, 200
	for range sent {
		_, err := wire.Write(kerneltest.ARP(guestMAC, netip.MustParseAddr("192.0.2.66")))
		must(t, err)
	}
	must(t, wire.Close())
	if _, err := tap.Next(); !errors.Is(err, unix.ENETDOWN) {
		t.Fatalf("got %v after the tap was removed, want ENETDOWN", err)
	}
	time.AfterFunc(200*time.Millisecond, func() { tap.Close() }) // nothing more can arrive
	for queued := 0; ; queued++ {
		if _, err := tap.Next(); err != nil {
			return
		} else if queued == most {
			t.Fatalf("more than %d of %d packets were queued, want the rest dropped", most, sent)
		}
	}
}

func TestListenTapRejectsOtherLinks(t *testing.T) {
	if _, err := pod(t).ListenTap("net1", guestMAC); !errors.Is(err, kernel.ErrNoTap) {
		t.Errorf("got %v for a veth, want ErrNoTap", err)
	}
}
