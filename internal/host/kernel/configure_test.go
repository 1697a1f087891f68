// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package kernel_test

import (
	"encoding/binary"
	"fmt"
	"net"
	"net/netip"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"

	"github.com/weftnet/weft/internal/host/kernel"
)

func TestConfigure(t *testing.T) {
	n := pod(t)
	m := hostWithSysfs(t, t.TempDir())
	ns := kernel.Namespace{Path: n.Path()}
	before, err := m.Link(ns, "net1")
	must(t, err)

	prefix, addr := netip.MustParsePrefix, netip.MustParseAddr
	config := kernel.LinkConfig{
		MAC:     net.HardwareAddr{2, 0, 0, 0, 0, 7},
		MTU:     1400,
		Addrs:   []netip.Prefix{prefix("192.0.2.10/24"), prefix("2001:db8::10/64")},
		Sysctls: []kernel.Sysctl{{Family: kernel.IPv4, Name: "tag", Value: "77"}, {Family: kernel.IPv6, Name: "hop_limit", Value: "77"}},
		Routes: []kernel.StaticRoute{
			{Destination: prefix("10.7.0.0/16"), Gateway: addr("192.0.2.1")},
			{Destination: prefix("10.8.0.0/16"), Gateway: addr("203.0.113.1")},
			{Destination: prefix("10.9.0.0/16")},
			{Destination: prefix("fd07::/64"), Gateway: addr("fe80::1")},
			{Destination: prefix("10.6.0.1/16"), Gateway: addr("0.0.0.0"), Priority: 7, Table: 100, MTU: 1300, AdvMSS: 1200},
			{Destination: prefix("fd08::/64")},
		},
	}

	for range 2 {
		must(t, m.Configure(ns, before.Index, config))
	}

	got := ip(t, n, "address show net1") + ip(t, n, "route show dev net1") + ip(t, n, "-6 route show dev net1") + ip(t, n, "route show table 100")
	for _, want := range []string{
		",UP", "mtu 1400", "02:00:00:00:00:07", "192.0.2.10/24", "2001:db8::10/64",
		"10.7.0.0/16 via 192.0.2.1", "10.8.0.0/16 via 203.0.113.1", "10.9.0.0/16 scope link", "fd07::/64 via fe80::1", "fd08::/64",
		"10.6.0.0/16 dev net1 scope link metric 7 mtu 1300 advmss 1200",
	} {
		if !strings.Contains(got, want) {
			t.Errorf("missing %q in:\n%s", want, got)
		}
	}

	if m.Configure(ns, before.Index, kernel.LinkConfig{Sysctls: []kernel.Sysctl{{Family: kernel.IPv4, Name: "../eth0/tag", Value: "77"}}}) == nil {
		t.Error("set another interface's sysctl")
	}
	out, err := exec.Command("nsenter", "--net="+n.Path(), "sh", "-c", "cd /proc/sys/net && grep -l 77 ipv4/conf/*/tag ipv6/conf/*/hop_limit").Output()
	if string(out) != "ipv4/conf/net1/tag\nipv6/conf/net1/hop_limit\n" {
		t.Errorf("changed sysctls: %q, %v", out, err)
	}

	must(t, m.CheckSysctl(config.Sysctls[0]))
	if m.CheckSysctl(kernel.Sysctl{Family: kernel.IPv4, Name: "hop_limit"}) == nil {
		t.Error("accepted an unknown sysctl")
	}
}

// The kernel's own error, "permission denied", suggests missing privileges.
func TestConfigureNamesDisabledIPv6(t *testing.T) {
	n := pod(t)
	m := hostWithSysfs(t, t.TempDir())
	ns := kernel.Namespace{Path: n.Path()}
	link, err := m.Link(ns, "net1")
	must(t, err)
	err = m.Configure(ns, link.Index, kernel.LinkConfig{
		Sysctls: []kernel.Sysctl{{Family: kernel.IPv6, Name: "disable_ipv6", Value: "1"}},
		Addrs:   []netip.Prefix{netip.MustParsePrefix("2001:db8::10/64")},
	})
	if err == nil || !strings.Contains(err.Error(), "IPv6 is disabled") {
		t.Errorf("error %v", err)
	}
}

func TestConfigureEnablesIPv6ForAnAddress(t *testing.T) {
	n := pod(t)
	m := hostWithSysfs(t, t.TempDir())
	ns := kernel.Namespace{Path: n.Path()}
	link, err := m.Link(ns, "net1")
	must(t, err)
	must(t, m.Configure(ns, link.Index, kernel.LinkConfig{Sysctls: []kernel.Sysctl{{Family: kernel.IPv6, Name: "disable_ipv6", Value: "1"}}}))
	must(t, m.Configure(ns, link.Index, kernel.LinkConfig{Addrs: []netip.Prefix{netip.MustParsePrefix("2001:db8::10/64")}}))
	if got := ip(t, n, "address show net1"); !strings.Contains(got, "2001:db8::10/64") {
		t.Errorf("want 2001:db8::10/64 in:\n%s", got)
	}
}

func TestRestoreFlags(t *testing.T) {
	n := pod(t)
	m := hostWithSysfs(t, t.TempDir())
	ns := kernel.Namespace{Path: n.Path()}
	before, err := m.Link(ns, "net1")
	must(t, err)
	ip(t, n, "link set net1 promisc on allmulticast on arp off multicast off")
	_, err = m.Restore(ns, before.Index, kernel.StateOf(before))
	must(t, err)
	if got := ip(t, n, "link show net1"); !strings.Contains(got, "BROADCAST,MULTICAST,UP") {
		t.Errorf("flags were not restored: %s", got)
	}
}

func TestParseVLANProtocol(t *testing.T) {
	for protocol, want := range map[uint16]bool{unix.ETH_P_8021Q: false, unix.ETH_P_8021AD: true} {
		list := nl.NewRtAttr(unix.IFLA_VFINFO_LIST, nil)
		info := binary.BigEndian.AppendUint16(slices.Concat(nl.Uint32Attr(0), nl.Uint32Attr(100), nl.Uint32Attr(0)), protocol)
		list.AddRtAttr(nl.IFLA_VF_INFO, nil).AddRtAttr(nl.IFLA_VF_VLAN_LIST, nil).AddRtAttr(nl.IFLA_VF_VLAN_INFO, info)
		if vfs, err := kernel.ParseVFs(list.Serialize()); err != nil || len(vfs) != 1 || vfs[0].QinQ != want {
			t.Errorf("protocol %#x: got %+v, %v", protocol, vfs, err)
		}
	}
}

func TestLastRouteOfALinkToADestinationWins(t *testing.T) {
	n := pod(t)
	m := hostWithSysfs(t, t.TempDir())
	ns := kernel.Namespace{Path: n.Path()}
	link, err := m.Link(ns, "net1")
	must(t, err)
	via := func(destination, gateway string) kernel.StaticRoute {
		return kernel.StaticRoute{Destination: netip.MustParsePrefix(destination), Gateway: netip.MustParseAddr(gateway)}
	}
	config := kernel.LinkConfig{
		Addrs:    []netip.Prefix{netip.MustParsePrefix("192.0.2.10/24"), netip.MustParsePrefix("2001:db8::10/64")},
		OwnTable: true,
		Routes: []kernel.StaticRoute{
			via("10.7.0.0/16", "192.0.2.77"), via("fd07::/64", "2001:db8::77"), via("10.7.0.0/16", "192.0.2.1"), via("fd07::/64", "2001:db8::1"),
		},
	}
	for range 2 {
		must(t, m.Configure(ns, link.Index, config))
	}
	got := ip(t, n, "route show table all")
	if strings.Count(got, "10.7.0.0/16 via 192.0.2.1 ") != 2 || strings.Count(got, "fd07::/64 via 2001:db8::1 ") != 2 || strings.Contains(got, "77 ") {
		t.Errorf("want only the later routes, in the main table and the link's own, got:\n%s", got)
	}
}

// A VF that returns to its pod after a reset has another index.
func TestOwnTableFollowsARecreatedLink(t *testing.T) {
	n := pod(t)
	m := hostWithSysfs(t, t.TempDir())
	ns := kernel.Namespace{Path: n.Path()}
	for _, index := range []int{70, 71} {
		ip(t, n, fmt.Sprintf("link add rail index %d type bridge", index))
		must(t, m.Configure(ns, index, kernel.LinkConfig{Addrs: []netip.Prefix{netip.MustParsePrefix("192.0.2.10/24")}, OwnTable: true}))
		got := ip(t, n, "rule")
		if strings.Count(got, "32764:") != 4 || strings.Count(got, fmt.Sprint("lookup 10000000", index)) != 2 {
			t.Errorf("want two rules for the main table and two for that of link %d, got:\n%s", index, got)
		}
		ip(t, n, "link delete rail")
	}
}
