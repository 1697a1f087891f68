// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package kernel

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"slices"

	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"
)

// VF reads a VF's settings from its PF. It returns ErrNoLink if the PF has no link on the host, and
// fs.ErrNotExist if the PF or VF does not exist.
func (m *Machine) VF(pf PCIAddr, vf int) (VF, error) {
	var state VF
	err := m.uplink(pf, func(n *Netns, l netlink.Link) (err error) {
		state, err = n.vf(l, vf)
		return err
	})
	if err != nil {
		return VF{}, fmt.Errorf("read VF %d of %s: %w", vf, pf, err)
	}
	return state, nil
}

// VFs reads the settings of all of a PF's VFs in one request, keyed by VF number.
func (m *Machine) VFs(pf PCIAddr) (map[int]VF, error) {
	all := map[int]VF{}
	err := m.uplink(pf, func(n *Netns, l netlink.Link) error {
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
func (m *Machine) SetVF(pf PCIAddr, vf int, change VFChange) error {
	err := change.Validate()
	if err == nil {
		err = m.uplink(pf, func(n *Netns, l netlink.Link) error { return n.setVF(l, vf, change) })
	}
	if err != nil {
		return fmt.Errorf("set VF %d of %s: %w", vf, pf, err)
	}
	return nil
}

// renames limits retries when a PF's link is renamed during a lookup.
const renames = 3

// uplink calls f with the PF's link, found by PCI address.
func (m *Machine) uplink(pf PCIAddr, f func(*Netns, netlink.Link) error) error {
	if err := m.withFunction(pf, func(r *reader) error { _, err := r.class(); return err }); err != nil {
		return err
	}
	return inside(Namespace{}, func(n *Netns) error {
		for range renames {
			names, err := m.netdevs(pf)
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
	const macAt, macLen = 4, 6
	word := func(i int) uint32 { return binary.NativeEndian.Uint32(data[4*i:]) }
	flag := func() *bool {
		if w := word(1); w <= 1 {
			return new(w == 1)
		}
		return nil
	}
	switch {
	case kind == nl.IFLA_VF_MAC && len(data) >= macAt+macLen:
		v.ID, v.MAC = int(word(0)), net.HardwareAddr(slices.Clone(data[macAt:macAt+macLen]))
	case kind == nl.IFLA_VF_VLAN && len(data) >= 12:
		v.ID, v.VLAN, v.QoS = int(word(0)), int(word(1)), int(word(2))
	case kind == nl.IFLA_VF_VLAN_LIST && len(data) >= 18: // attribute header, VF, VLAN, QoS, protocol
		v.QinQ = word(2) != 0 && binary.BigEndian.Uint16(data[16:]) == unix.ETH_P_8021AD
	case kind == nl.IFLA_VF_SPOOFCHK && len(data) >= 8:
		v.Spoof = flag()
	case kind == nl.IFLA_VF_TRUST && len(data) >= 8:
		v.Trust = flag()
	}
}

func (n *Netns) setVF(l netlink.Link, id int, change VFChange) error {
	got, err := n.vf(l, id)
	if err != nil {
		return err
	}
	want := change.applyTo(got)
	if change.MAC != nil {
		if err := n.handle.LinkSetVfHardwareAddr(l, id, change.MAC); err != nil {
			return fmt.Errorf("address %s: %w", change.MAC, err)
		}
	}
	if want.VLAN != got.VLAN || want.QoS != got.QoS || want.QinQ != got.QinQ {
		if err := n.setVLAN(l, id, want); err != nil {
			return fmt.Errorf("VLAN %d, QoS %d: %w", want.VLAN, want.QoS, err)
		}
	}
	if differ(got.Spoof, change.Spoof) {
		if err := n.handle.LinkSetVfSpoofchk(l, id, *change.Spoof); err != nil {
			return fmt.Errorf("spoof check %t: %w", *change.Spoof, err)
		}
	}
	if differ(got.Trust, change.Trust) {
		if err := n.handle.LinkSetVfTrust(l, id, *change.Trust); err != nil {
			return fmt.Errorf("trust %t: %w", *change.Trust, err)
		}
	}
	return n.verifyVF(l, id, want, change)
}

// verifyVF detects drivers that accept a change without applying it.
func (n *Netns) verifyVF(l netlink.Link, id int, want VF, change VFChange) error {
	got, err := n.vf(l, id)
	switch {
	case err != nil:
		return fmt.Errorf("read back: %w", err)
	case got.VLAN != want.VLAN || got.QoS != want.QoS:
		return fmt.Errorf("driver accepted VLAN %d, QoS %d but reports VLAN %d, QoS %d", want.VLAN, want.QoS, got.VLAN, got.QoS)
	case nonZeroMAC(change.MAC) && got.MAC.String() != change.MAC.String():
		return fmt.Errorf("driver accepted address %s but reports %s", change.MAC, got.MAC)
	case got.Spoof != nil && differ(got.Spoof, change.Spoof):
		return fmt.Errorf("driver accepted spoof check %t but reports %t", *change.Spoof, *got.Spoof)
	case got.Trust != nil && differ(got.Trust, change.Trust):
		return fmt.Errorf("driver accepted trust %t but reports %t", *change.Trust, *got.Trust)
	}
	return nil
}

func nonZeroMAC(mac net.HardwareAddr) bool {
	return slices.ContainsFunc(mac, func(b byte) bool { return b != 0 })
}

func differ(got, want *bool) bool { return want != nil && (got == nil || *got != *want) }

// applyTo returns a VF with the changed VLAN and QoS.
func (c VFChange) applyTo(got VF) VF {
	if c.VLAN != nil {
		got.QinQ = c.QinQ
		if got.VLAN = *c.VLAN; got.VLAN == 0 {
			got.QoS = 0
		}
	}
	if c.QoS != nil {
		got.QoS = *c.QoS
	}
	return got
}

func (n *Netns) setVLAN(pf netlink.Link, id int, want VF) error {
	if want.QinQ {
		return n.handle.LinkSetVfVlanQosProto(pf, id, want.VLAN, want.QoS, unix.ETH_P_8021AD)
	}
	return n.handle.LinkSetVfVlanQos(pf, id, want.VLAN, want.QoS)
}
