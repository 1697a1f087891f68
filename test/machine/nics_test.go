// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package machine_test

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/netip"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/weftnet/weft/internal/eventually"
	"github.com/weftnet/weft/internal/host/kernel"
	"github.com/weftnet/weft/internal/host/pci"
)

var host kernel.Namespace

// nics represents the VM's two NICs, which are connected to each other.
type nics struct {
	*kernel.Host
	t   *testing.T
	pfs []pci.Addr
}

// openNICs brings both NICs up and creates the given number of fresh VFs on the first.
func openNICs(t *testing.T, vfs int) *nics {
	t.Helper()
	requireVM(t)
	m, err := kernel.Open("/sys")
	must(t, err)
	t.Cleanup(func() { must(t, m.Close()) })
	c := &nics{Host: m, t: t}

	all, err := m.Functions()
	must(t, err)
	for _, f := range all {
		if f.TotalVFs > 0 {
			c.pfs = append(c.pfs, f.Addr)
		}
	}
	if len(c.pfs) != 2 {
		t.Fatalf("PFs = %v, want two", c.pfs)
	}

	for i, pf := range c.pfs {
		must(t, c.SetUp(host, c.link(pf).Index, true))
		must(t, c.SetNumVFs(pf, 0))
		if i == 0 && vfs > 0 {
			must(t, c.SetNumVFs(pf, vfs))
		}
	}
	for id, vf := range c.vfs() {
		// Set the MAC through the PF, because the VF's own mailbox request times out if the PF is
		// slow.
		must(t, c.SetVF(c.pfs[0], id, kernel.VFChange{MAC: c.link(vf).MAC}))
	}
	for _, pf := range c.pfs {
		waitFor(t, "carrier of "+string(pf), func() bool { return c.link(pf).Running })
	}
	return c
}

// link waits until a PCI function has a link in the host namespace.
func (n *nics) link(addr pci.Addr) (l kernel.Link) {
	n.t.Helper()
	waitFor(n.t, "the link of "+string(addr), func() bool {
		var err error
		l, err = n.LinkOf(host, addr)
		return err == nil
	})
	return l
}

func (n *nics) pf(i int) string { return n.link(n.pfs[i]).Name }

// vfs returns the first NIC's VFs, ordered by index.
func (n *nics) vfs() []pci.Addr {
	n.t.Helper()
	all, err := n.Functions()
	must(n.t, err)
	found := map[int]pci.Addr{}
	for _, f := range all {
		if f.PF == n.pfs[0] {
			found[f.VFID] = f.Addr
		}
	}
	var addrs []pci.Addr
	for _, id := range slices.Sorted(maps.Keys(found)) {
		addrs = append(addrs, found[id])
	}
	return addrs
}

// snapshot describes the host's links by name.
func (n *nics) snapshot() map[string]string {
	n.t.Helper()
	links, err := n.Links(host)
	must(n.t, err)
	all := map[string]string{}
	for _, l := range links {
		all[l.Name] = fmt.Sprintf("%s %s %s alt=%v mtu=%d", l.Kind, l.PCI, l.MAC, l.AltNames, l.MTU)
	}
	return all
}

// unchanged compares the host's links with an earlier snapshot.
func (n *nics) unchanged(before map[string]string) {
	n.t.Helper()
	// Devices return to the host namespace asynchronously.
	waitFor(n.t, "all links to return to the host", func() bool { return len(n.snapshot()) >= len(before) })
	if diff := cmp.Diff(before, n.snapshot()); diff != "" {
		n.t.Errorf("the host's links (-before +after):\n%s", diff)
	}
}

// waitFor is eventually.True with a timeout suited to an emulated CPU.
func waitFor(t *testing.T, what string, f func() bool) {
	t.Helper()
	eventually.Within(t, callLimit, what, func() error {
		if !f() {
			return errors.New("the condition is still false")
		}
		return nil
	})
}

// ip runs ip(8) in a pod.
func ip(t *testing.T, p pod, args string) string {
	t.Helper()
	out, err := exec.CommandContext(t.Context(), "nsenter", append([]string{"--net=" + p.netns, "ip"}, strings.Fields(args)...)...).CombinedOutput()
	if err != nil {
		t.Fatalf("ip %s: %v\n%s", args, err, out)
	}
	return string(out)
}

// address returns the IPv4 address of a pod's interface.
func address(t *testing.T, p pod, ifName string) netip.Prefix {
	t.Helper()
	addrs := p.links(t)[ifName].Addrs
	i := slices.IndexFunc(addrs, func(a netip.Prefix) bool { return a.Addr().Is4() })
	if i < 0 {
		t.Fatalf("%s of pod %s has no IPv4 address: %v", ifName, p.name, addrs)
	}
	return addrs[i]
}

// exchangePackets sends a UDP datagram in each direction between two pods over ifName.
func exchangePackets(t *testing.T, ifName string, pods ...pod) {
	t.Helper()
	const port = 4711
	var conns []*net.UDPConn
	for _, p := range pods {
		p.withNetns(t, func(ns *kernel.Netns) {
			conn, err := ns.ListenUDP(context.Background(), ifName, netip.AddrPortFrom(address(t, p, ifName).Addr(), port))
			must(t, err)
			conns = append(conns, conn)
		})
	}
	for i, conn := range conns {
		defer conn.Close()
		other := 1 - i
		to := net.UDPAddrFromAddrPort(netip.AddrPortFrom(address(t, pods[other], ifName).Addr(), port))
		text := "hello from " + pods[i].name
		buffer := make([]byte, 64)
		waitFor(t, "a datagram to "+to.String(), func() bool {
			if _, err := conn.WriteTo([]byte(text), to); err != nil {
				return false // no route yet
			}
			must(t, conns[other].SetReadDeadline(time.Now().Add(time.Second)))
			n, err := conns[other].Read(buffer)
			return err == nil && string(buffer[:n]) == text
		})
	}
}
