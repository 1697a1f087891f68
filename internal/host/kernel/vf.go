// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package kernel

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"slices"

	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"

	"github.com/weftnet/weft/internal/host/pci"
)

// VF reads a VF's settings from its PF. It returns ErrNoLink if the PF has no link on the host, and
// fs.ErrNotExist if the PF or VF does not exist.
func (h *Host) VF(pf pci.Addr, vf int) (VF, error) {
	var state VF
	err := h.uplink(pf, func(n *Netns, l netlink.Link) (err error) {
		state, err = n.vf(l, vf)
		return err
	})
	if err != nil {
		return VF{}, fmt.Errorf("read VF %d of %s: %w", vf, pf, err)
	}
	return state, nil
}

// VFs reads the settings of all of a PF's VFs in one request, keyed by VF number.
func (h *Host) VFs(pf pci.Addr) (map[int]VF, error) {
	all := map[int]VF{}
	err := h.uplink(pf, func(n *Netns, l netlink.Link) error {
		vfs, err := n.vfs(l)
		for _, vf := range vfs {
			all[vf.ID] = vf
		}
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("read the VFs of %s: %w", pf, err)
	}
	return all, nil
}

// SetVF changes a VF's settings on its PF and reads them back. Only differences are written, except
// for the MAC: the PF does not reveal whether its value is administrative or chosen by the VF. A new
// MAC takes effect when the VF next comes up.
func (h *Host) SetVF(pf pci.Addr, vf int, change VFChange) error {
	err := change.Validate()
	if err == nil {
		err = h.uplink(pf, func(n *Netns, l netlink.Link) error { return n.setVF(l, vf, change) })
	}
	return wrap(fmt.Sprintf("set VF %d of %s", vf, pf), err)
}

// renames limits retries when a PF's link is renamed during a lookup.
const renames = 3

// uplink calls f with the PF's link, found by PCI address.
func (h *Host) uplink(pf pci.Addr, f func(*Netns, netlink.Link) error) error {
	if err := h.Exists(pf); err != nil {
		return err
	}
	return inside(Namespace{}, func(n *Netns) error {
		for range renames {
			names, err := h.Netdevs(pf)
			if err != nil {
				return err
			}
			if len(names) == 0 {
				break
			}
			l, err := n.linkWithoutVFs(names[0])
			if err == nil && n.pciOf(l) == pf {
				return f(n, l)
			}
			if err != nil && !errors.Is(noLink(err), ErrNoLink) {
				return err
			}
		}
		return ErrNoLink
	})
}

func (n *Netns) vf(l netlink.Link, id int) (VF, error) {
	vfs, err := n.vfs(l)
	if err != nil {
		return VF{}, err
	}
	if i := slices.IndexFunc(vfs, func(v VF) bool { return v.ID == id }); i >= 0 {
		return vfs[i], nil
	}
	return VF{}, fs.ErrNotExist
}

// requestVFs omits statistics, so that the answer for 256 VFs fits in the library's receive buffer.
func (n *Netns) requestVFs(l netlink.Link) ([][]byte, error) {
	request, err := n.request(unix.RTM_GETLINK, unix.NLM_F_ACK, l.Attrs().Index)
	if err != nil {
		return nil, err
	}
	const skipStats = 1 << 3 // RTEXT_FILTER_SKIP_STATS
	request.AddData(nl.NewRtAttr(unix.IFLA_EXT_MASK, nl.Uint32Attr(nl.RTEXT_FILTER_VF|skipStats)))
	return request.Execute(unix.NETLINK_ROUTE, 0)
}

func (n *Netns) vfs(l netlink.Link) (all []VF, err error) {
	answers, err := n.requestVFs(l)
	if err != nil {
		return nil, noLink(err)
	}
	for _, a := range answers {
		if len(a) < unix.SizeofIfInfomsg {
			continue
		}
		vfs, err := parseVFs(a[unix.SizeofIfInfomsg:])
		if err != nil {
			return nil, err
		}
		all = append(all, vfs...)
	}
	return all, nil
}

// parseVFs decodes IFLA_VFINFO_LIST. The netlink library misreads "unknown" (all bits set) as true.
func parseVFs(attrs []byte) ([]VF, error) {
	var all []VF
	err := eachAttr(attrs, func(kind uint16, list []byte) error {
		if kind != unix.IFLA_VFINFO_LIST {
			return nil
		}
		return eachAttr(list, func(_ uint16, info []byte) error {
			vf := VF{ID: len(all)}
			err := eachAttr(info, func(kind uint16, data []byte) error {
				vf.decode(kind, data)
				return nil
			})
			all = append(all, vf)
			return err
		})
	})
	if err != nil {
		return nil, fmt.Errorf("read the VFs of a link: %w", err)
	}
	return all, nil
}

var errAttr = errors.New("truncated netlink attribute")

// eachAttr calls f for each netlink attribute. Unlike the library's parser, it validates lengths.
func eachAttr(data []byte, f func(kind uint16, value []byte) error) error {
	const header, align, typeMask = 4, 4, 0x3fff // the top two type bits are flags
	for len(data) >= header {
		size := int(binary.NativeEndian.Uint16(data))
		if size < header || size > len(data) {
			return errAttr
		}
		if err := f(binary.NativeEndian.Uint16(data[2:])&typeMask, data[header:size]); err != nil {
			return err
		}
		data = data[min(len(data), (size+align-1)/align*align):]
	}
	return nil
}

// decode applies one VF attribute. Each starts with the VF number.
func (v *VF) decode(kind uint16, data []byte) {
	if len(data) < minVFAttribute(kind) {
		return
	}
	word := func(i int) int { return int(binary.NativeEndian.Uint32(data[4*i:])) }
	flag := func() *bool {
		if w := uint32(word(1)); w <= 1 {
			return new(w == 1)
		}
		return nil
	}

	switch kind {
	case nl.IFLA_VF_MAC:
		v.ID = word(0)
		v.MAC = net.HardwareAddr(slices.Clone(data[4:10]))
	case nl.IFLA_VF_VLAN:
		v.ID = word(0)
		v.VLAN = word(1) % NoVLAN
		v.QoS = word(2)
	case nl.IFLA_VF_VLAN_LIST: // attribute header, VF, VLAN, QoS, protocol
		v.QinQ = word(2)%NoVLAN != 0 && binary.BigEndian.Uint16(data[16:]) == unix.ETH_P_8021AD
	case nl.IFLA_VF_SPOOFCHK:
		v.Spoof = flag()
	case nl.IFLA_VF_TRUST:
		v.Trust = flag()
	case nl.IFLA_VF_LINK_STATE:
		v.LinkState = VFLinkState(word(1))
	case nl.IFLA_VF_RATE:
		v.MinTxRate, v.MaxTxRate = word(1), word(2)
	}
}

// minVFAttribute returns the number of bytes that decode reads.
func minVFAttribute(kind uint16) int {
	switch kind {
	case nl.IFLA_VF_MAC:
		return 10
	case nl.IFLA_VF_VLAN, nl.IFLA_VF_RATE:
		return 12
	case nl.IFLA_VF_VLAN_LIST:
		return 18
	}
	return 8
}

// vfAttribute is a setting that the kernel writes in one request.
type vfAttribute struct {
	read  func(VF) string // describes the value; "" if the driver does not report it
	write func() error
}

func (n *Netns) vfAttributes(pf netlink.Link, want VF) []vfAttribute {
	h := n.handle
	id := want.ID
	flag := func(name string, on *bool) string {
		if on == nil {
			return ""
		}
		return fmt.Sprint(name, " ", *on)
	}
	return []vfAttribute{
		{func(v VF) string { return "address " + v.MAC.String() }, func() error { return h.LinkSetVfHardwareAddr(pf, id, want.MAC) }},
		{func(v VF) string { return fmt.Sprintf("VLAN %d, QoS %d, 802.1ad %t", v.VLAN, v.QoS, v.QinQ) }, func() error {
			if want.QinQ {
				return h.LinkSetVfVlanQosProto(pf, id, want.VLAN, want.QoS, unix.ETH_P_8021AD)
			}
			return h.LinkSetVfVlanQos(pf, id, want.VLAN, want.QoS)
		}},
		{func(v VF) string { return flag("spoof check", v.Spoof) }, func() error { return h.LinkSetVfSpoofchk(pf, id, *want.Spoof) }},
		{func(v VF) string { return flag("trust", v.Trust) }, func() error { return h.LinkSetVfTrust(pf, id, *want.Trust) }},
		{func(v VF) string { return fmt.Sprint("link state ", v.LinkState) }, func() error { return h.LinkSetVfState(pf, id, uint32(want.LinkState)) }},
		{func(v VF) string { return fmt.Sprintf("rate %d to %d Mbit/s", v.MinTxRate, v.MaxTxRate) }, func() error {
			return h.LinkSetVfRate(pf, id, want.MinTxRate, want.MaxTxRate)
		}},
	}
}

// setVF reads each change back, because some drivers accept one without applying it.
func (n *Netns) setVF(pf netlink.Link, id int, change VFChange) error {
	before, err := n.vf(pf, id)
	if err != nil {
		return err
	}
	if change.MAC != nil {
		before.MAC = nil // always write it
	}
	want := change.Apply(before)
	for _, a := range n.vfAttributes(pf, want) {
		value := a.read(want)
		if value == a.read(before) {
			continue
		}
		if err := a.write(); err != nil {
			return fmt.Errorf("%s: %w", value, err)
		}
		got, err := n.vf(pf, id)
		if err != nil {
			return fmt.Errorf("read back %s: %w", value, err)
		}
		if bytes.Equal(want.MAC, make([]byte, 6)) {
			got.MAC = want.MAC // the PF may now report the VF's own address
		}
		if now := a.read(got); now != value && now != "" {
			return fmt.Errorf("driver accepted %s but reports %s", value, now)
		}
	}
	return nil
}
