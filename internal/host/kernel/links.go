// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package kernel

import (
	"cmp"
	"fmt"
	"math"
	"net"
	"net/netip"
	"slices"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/weftnet/weft/internal/host/pci"
)

// Link is a network interface as the kernel shows it.
type Link struct {
	Name     string
	AltNames []string
	Index    int
	MAC      net.HardwareAddr // empty for links that have none
	MTU      int
	Up       bool     // administratively up
	Running  bool     // up and with a carrier
	Kind     string   // "veth", "bridge", …; "device" for one without a kind (lo, a physical one)
	PCI      pci.Addr // empty if not a PCI device
	Addrs    []netip.Prefix
	Flags    LinkFlags
	PermMAC  net.HardwareAddr // the hardware's own address, if it has one; igbvf overwrites it with one in use
	Parent   string           // hardware device as bus/name, such as virtio/virtio1; empty for virtual links
	XDP      uint32           // ID of the attached program; 0 for none, and all bits set for several
	Lower    int              // index of the link below a macvlan, ipvlan or VLAN link, if it is in the same namespace
	VLAN     int              // the ID of a VLAN link

	// Only Links, Host.HostLinks and Host.LinkOf fill in these fields.
	Master string   // the bridge, bond or VRF that it is a port of
	Uppers []string // links on top of it: VLANs, macvlans

	// MinMTU and MaxMTU are the driver's limits, or 0. Only Host.Links and Host.LinkOf fill them in.
	MinMTU, MaxMTU int
}

// Links lists the namespace's interfaces in the order of their index, with the addresses of
// both families (link-local ones too) in the kernel's order.
func (n *Netns) Links() ([]Link, error) { return n.links(n.handle.LinkList) }

func (n *Netns) links(list func() ([]netlink.Link, error)) ([]Link, error) {
	links, err := dump(list)
	if err != nil {
		return nil, fmt.Errorf("list links of %s: %w", n.path, err)
	}
	addrs, err := dump(func() ([]netlink.Addr, error) { return n.handle.AddrList(nil, unix.AF_UNSPEC) })
	if err != nil {
		return nil, fmt.Errorf("list addresses of %s: %w", n.path, err)
	}
	byLink := map[int][]netlink.Addr{}
	for _, a := range addrs {
		byLink[a.LinkIndex] = append(byLink[a.LinkIndex], a)
	}
	all := make([]Link, 0, len(links))
	for _, l := range links {
		all = append(all, n.toLink(l, byLink[l.Attrs().Index]))
	}
	fillStacking(all, links)
	slices.SortFunc(all, func(a, b Link) int { return a.Index - b.Index })
	return all, nil
}

// fillStacking sets Master and Uppers. Two links that name each other as parent are a veth pair, not a
// stack.
func fillStacking(all []Link, links []netlink.Link) {
	at, below := map[int]int{}, map[int]int{}
	for i, l := range links {
		attrs := l.Attrs()
		at[attrs.Index] = i
		if attrs.ParentIndex != 0 && attrs.NetNsID < 0 {
			below[attrs.Index] = attrs.ParentIndex
		}
	}
	for i, l := range links {
		attrs := l.Attrs()
		if master, ok := at[attrs.MasterIndex]; ok && attrs.MasterIndex != 0 {
			all[i].Master = all[master].Name
		}
		parent, ok := at[below[attrs.Index]]
		if ok && below[attrs.Index] != 0 && below[links[parent].Attrs().Index] != attrs.Index {
			all[parent].Uppers = append(all[parent].Uppers, attrs.Name)
		}
	}
}

func basicLink(l netlink.Link) Link {
	attrs := l.Attrs()
	link := Link{
		Name:     attrs.Name,
		AltNames: attrs.AltNames,
		Index:    attrs.Index,
		MAC:      attrs.HardwareAddr,
		MTU:      attrs.MTU,
		Up:       attrs.Flags&net.FlagUp != 0,
		Kind:     l.Type(),
		Running:  attrs.RawFlags&(unix.IFF_UP|unix.IFF_LOWER_UP) == unix.IFF_UP|unix.IFF_LOWER_UP,
	}
	if attrs.NetNsID < 0 && slices.Contains([]string{"macvlan", "ipvlan", "vlan"}, link.Kind) {
		link.Lower = attrs.ParentIndex
	}
	if vlan, ok := l.(*netlink.Vlan); ok {
		link.VLAN = vlan.VlanId
	}
	return link
}

// toLink converts a link and its own addresses.
func (n *Netns) toLink(l netlink.Link, addrs []netlink.Addr) Link {
	attrs := l.Attrs()
	link := basicLink(l)
	link.PCI = n.pciOf(l)
	link.PermMAC = attrs.PermHWAddr
	link.Flags = decodeFlags(attrs.RawFlags)
	if xdp := attrs.Xdp; xdp != nil && xdp.Attached {
		link.XDP = cmp.Or(xdp.ProgId, math.MaxUint32)
	}
	if link.PCI != "" {
		link.Parent = "pci/" + string(link.PCI)
	} else if attrs.ParentDevBus != "" {
		link.Parent = attrs.ParentDevBus + "/" + attrs.ParentDev
	}
	slices.Sort(link.AltNames)
	for _, a := range addrs {
		if a.IPNet == nil {
			continue
		}
		if ip, ok := netip.AddrFromSlice(a.IP); ok {
			ones, _ := a.Mask.Size()
			link.Addrs = append(link.Addrs, netip.PrefixFrom(ip.Unmap(), ones))
		}
	}
	return link
}

// pciOf returns a link's PCI address. Before Linux 5.14 netlink omits it, so ethtool is the fallback.
func (n *Netns) pciOf(l netlink.Link) pci.Addr {
	attrs := l.Attrs()
	name := attrs.ParentDev
	if attrs.ParentDevBus != "pci" {
		if name != "" || l.Type() != "device" || attrs.Flags&net.FlagLoopback != 0 {
			return ""
		}
		name = n.busInfo(attrs.Name)
	}
	addr, err := pci.ParseAddr(name)
	if err != nil {
		return ""
	}
	return addr
}

// busInfo returns ethtool's bus-info, or "".
func (n *Netns) busInfo(name string) string {
	fd := -1
	err := n.do(func() (err error) {
		fd, err = unix.Socket(unix.AF_INET, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0)
		return err
	})
	if err != nil {
		return ""
	}
	defer unix.Close(fd)
	info, err := unix.IoctlGetEthtoolDrvinfo(fd, name)
	if err != nil {
		return "" // the driver does not support ethtool
	}
	return unix.ByteSliceToString(info.Bus_info[:])
}

// link finds one interface by name.
func (n *Netns) link(name string) (netlink.Link, error) {
	l, err := n.handle.LinkByName(name)
	if err != nil {
		return nil, fmt.Errorf("find link %s in %s: %w", name, n.path, err)
	}
	return l, nil
}
