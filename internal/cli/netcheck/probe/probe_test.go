// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package probe

import (
	"net"
	"net/netip"
	"testing"

	"github.com/weftnet/weft/internal/eventually"
)

func TestLargest(t *testing.T) {
	for limit, want := range map[int]int{0: 0, minPacket: minPacket, 1400: 1400, 1499: 1499, 1500: 1500, 9000: 1500} {
		if got := largest(1500, func(size, _ int) bool { return size <= limit }); got != want {
			t.Errorf("largest with path MTU %d = %d, want %d", limit, got, want)
		}
	}
}

func TestLoopback(t *testing.T) {
	link, err := Describe("lo")
	if err != nil {
		t.Fatal(err)
	}
	conn, err := Listen(t.Context(), "lo", 0)
	if err != nil {
		t.Fatal(err)
	}
	go Reply(t.Context(), conn, "token")
	client, err := Listen(t.Context(), "lo", 0)
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	for _, ip := range link.IPs {
		address := netip.AddrPortFrom(ip, uint16(conn.LocalAddr().(*net.UDPAddr).Port))
		eventually.True(t, "a full-size packet to reach "+ip.String(), func() bool {
			sizes, err := Measure(t.Context(), "lo", []Target{{address, "token"}})
			return err == nil && sizes[0] == min(link.MTU, maxPacket)
		})
		if exchange(client, Target{address, "other"}, minPacket, 1) {
			t.Error("a request for another pod was answered")
		}
	}
}
