// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package kernel_test

import (
	"errors"
	"net"
	"testing"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/weftnet/weft/internal/host/kernel"
	"github.com/weftnet/weft/internal/host/kernel/kerneltest"
)

// x520VF makes a veth answer as an ixgbevf link does. While it is resting, as after a change of its trust, it
// refuses a MAC and an MTU. Going from up to down resets it.
type x520VF struct {
	*netlink.Handle

	resting  bool
	adminMAC net.HardwareAddr // set on the PF; the VF adopts it at a reset
	up       bool
	resets   int
}

func (v *x520VF) LinkSetUp(l netlink.Link) error {
	v.up = true
	return v.Handle.LinkSetUp(l)
}

func (v *x520VF) LinkSetDown(l netlink.Link) error {
	if err := v.Handle.LinkSetDown(l); err != nil || !v.up {
		return err
	}
	v.up, v.resting = false, false
	v.resets++
	if v.adminMAC == nil {
		return nil
	}
	return v.Handle.LinkSetHardwareAddr(l, v.adminMAC)
}

func (v *x520VF) LinkSetMTU(l netlink.Link, mtu int) error {
	if v.resting || mtu > 9710 {
		return unix.EINVAL
	}
	return v.Handle.LinkSetMTU(l, mtu)
}

func (v *x520VF) LinkSetHardwareAddr(l netlink.Link, mac net.HardwareAddr) error {
	if v.resting {
		return unix.EPERM
	}
	return v.Handle.LinkSetHardwareAddr(l, mac)
}

func TestRestingVFAcceptsMACAndMTU(t *testing.T) {
	mac := net.HardwareAddr{2, 0, 0, 0, 5, 0x20}

	for name, c := range map[string]struct {
		awake, restore bool
		mac            net.HardwareAddr
		mtu, resets    int
		err            error
	}{
		"mtu":                 {mtu: 9000, resets: 1},
		"mac":                 {mac: mac, resets: 1},
		"both":                {mac: mac, mtu: 9000, resets: 1},
		"restored mtu":        {restore: true, mtu: 9000, resets: 1},
		"restored mac":        {restore: true, mac: mac, resets: 1},
		"no needless reset":   {awake: true, mac: mac, mtu: 9000},
		"mtu above the limit": {mtu: 20000, resets: 1, err: unix.EINVAL},
	} {
		t.Run(name, func(t *testing.T) {
			ns := kerneltest.Netns(t)
			must(t, ns.AddVeth("vf", kerneltest.Netns(t), "wire"))
			must(t, kernel.With(kernel.Namespace{Path: ns.Path()}, func(n *kernel.Netns, h *netlink.Handle) error {
				vf := &x520VF{Handle: h, resting: !c.awake, adminMAC: c.mac}
				var err error
				if c.restore {
					err = n.RestoreThrough(vf, "vf", kernel.LinkState{MAC: c.mac, MTU: c.mtu})
				} else {
					err = n.ConfigureThrough(vf, "vf", kernel.LinkConfig{MAC: c.mac, MTU: c.mtu})
				}
				if !errors.Is(err, c.err) || vf.resets != c.resets {
					t.Errorf("got %v after %d resets, want %v after %d", err, vf.resets, c.err, c.resets)
				}

				l, err := h.LinkByName("vf")
				if err != nil {
					return err
				}
				got := l.Attrs()
				if up, want := got.Flags&net.FlagUp != 0, !c.restore && c.err == nil; up != want {
					t.Errorf("the link has up=%t, want %t", up, want)
				}
				if c.err == nil && c.mtu != 0 && got.MTU != c.mtu {
					t.Errorf("the MTU is %d, want %d", got.MTU, c.mtu)
				}
				if c.mac != nil && got.HardwareAddr.String() != c.mac.String() {
					t.Errorf("the MAC is %s, want %s", got.HardwareAddr, c.mac)
				}
				return nil
			}))
		})
	}
}
