// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package kernel_test

import (
	"context"
	"errors"
	"io/fs"
	"slices"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/stretchr/testify/assert"

	"github.com/weftnet/weft/internal/eventually"
	"github.com/weftnet/weft/internal/host/kernel"
	"github.com/weftnet/weft/internal/host/kernel/kerneltest"
	"github.com/weftnet/weft/internal/host/pci"
)

// wantVF checks a VF's VLAN, QoS and any other non-nil settings.
func wantVF(t *testing.T, b bench, pf pci.Addr, want kernel.VF) {
	t.Helper()
	got, err := b.VF(pf, want.ID)
	must(t, err)
	all, err := b.VFs(pf)
	must(t, err)
	if diff := cmp.Diff(got, all[want.ID]); diff != "" {
		t.Errorf("VF and VFs disagree about VF %d:\n%s", want.ID, diff)
	}
	if want.MAC == nil {
		got.MAC = nil
	}
	if want.Trust == nil {
		got.Trust = nil
	}
	if want.Spoof == nil {
		got.Spoof = nil
	}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("VF %d (-want +is):\n%s", want.ID, diff)
	}
}

func wantNumVFs(t *testing.T, b bench, pf pci.Addr, n int) {
	t.Helper()
	f, err := b.Function(pf)
	must(t, err)
	if addrs := vfAddrs(t, b, pf); f.NumVFs != n || len(addrs) != n {
		t.Errorf("%s reports %d VFs and has %v, want %d", pf, f.NumVFs, addrs, n)
	}
}

func numberRules() []rule {
	return []rule{
		{name: "numvfs 0→4", on: vfs, run: func(on trial) {
			t, b := on.t, on.bench
			wantNumVFs(t, b, b.pf(0), 0)
			must(t, b.SetNumVFs(b.pf(0), 4))
			wantNumVFs(t, b, b.pf(0), 4)
			pf := must1(b.Function(b.pf(0)))(t)
			for id, addr := range vfAddrs(t, b, b.pf(0)) {
				if addr != kerneltest.VFAddr(b.pf(0), id) {
					t.Errorf("VF %d is %s", id, addr)
				}
				l := linkOf(t, b, host, addr)
				got := must1(b.Function(addr))(t)
				want := pci.Function{
					Addr:       addr,
					Class:      0x020000,
					Vendor:     "0x8086",
					Device:     "0x10ca",
					Driver:     "igbvf",
					PF:         pf.Addr,
					VFID:       id,
					NUMANode:   -1,
					PCIeRoot:   "pci0000:00",
					IOMMUGroup: got.IOMMUGroup,
					Netdevs:    []string{l.Name},
				}
				if diff := cmp.Diff(want, got); diff != "" || got.IOMMUGroup == "" {
					t.Errorf("function (-want +got):\n%s\ngot the IOMMU group %q, want one", diff, got.IOMMUGroup)
				}
			}

			got := must1(b.Function(pf.Addr))(t)
			want := pci.Function{
				Addr:       pf.Addr,
				Class:      0x020000,
				Vendor:     "0x8086",
				Device:     "0x10c9",
				Driver:     "igb",
				VFID:       -1,
				TotalVFs:   7,
				NumVFs:     4,
				NUMANode:   -1,
				PCIeRoot:   "pci0000:00",
				IOMMUGroup: got.IOMMUGroup,
				Netdevs:    []string{linkOf(t, b, host, pf.Addr).Name},
			}
			if diff := cmp.Diff(want, got); diff != "" {
				t.Error(diff)
			}
		}},
		{name: "numvfs 4→2 is refused, 4→4 is a no-op, more than the maximum is refused", on: vfs, vfs: 4, run: func(on trial) {
			t, b := on.t, on.bench
			before := must1(b.LinkOf(host, vfAddrs(t, b, b.pf(0))[3]))(t)
			for n, want := range map[int]error{2: syscall.EBUSY, 5: syscall.EBUSY, 4: nil, 8: syscall.ERANGE, -1: syscall.EINVAL} {
				if err := b.SetNumVFs(b.pf(0), n); !errors.Is(err, want) {
					t.Errorf("SetNumVFs(%d) = %v, want %v", n, err, want)
				}
			}
			wantNumVFs(t, b, b.pf(0), 4)
			alike(t, "a VF's link", linkOf(t, b, host, before.PCI), before)
		}},
		{name: "numvfs 4→0 succeeds while a VF is in a namespace, whose link vanishes", on: vfs, vfs: 4, run: func(on trial) {
			t, b := on.t, on.bench
			pod := b.namespace(t)
			l := b.subject(t)
			moved, err := b.Move(host, l.Index, pod, fakePod)
			must(t, err)
			must(t, b.SetUp(pod, moved.Index, true))

			must(t, b.SetNumVFs(b.pf(0), 0))
			wantNumVFs(t, b, b.pf(0), 0)
			for _, ns := range []kernel.Namespace{pod, host} {
				if l, err := b.LinkOf(ns, moved.PCI); !errors.Is(err, kernel.ErrNoLink) {
					t.Errorf("LinkOf in %s = %+v, %v; want ErrNoLink", ns.Path, l, err)
				}
			}
			if _, err := b.Function(moved.PCI); !errors.Is(err, fs.ErrNotExist) {
				t.Errorf("function: %v", err)
			}
			if _, err := b.VF(b.pf(0), 0); !errors.Is(err, fs.ErrNotExist) {
				t.Errorf("VF: %v", err)
			}
		}},
		{name: "numvfs of a VF or a missing function fails", on: vfs, vfs: 2, run: func(on trial) {
			t, b := on.t, on.bench
			for _, addr := range []pci.Addr{b.subject(t).PCI, "0000:ff:1f.7"} {
				if err := b.SetNumVFs(addr, 1); !errors.Is(err, fs.ErrNotExist) {
					t.Errorf("SetNumVFs(%s) = %v, want ErrNotExist", addr, err)
				}
			}
		}},
		{name: "VF links appear after a delay", on: vfs, run: func(on trial) {
			t, b := on.t, on.bench
			appear := b.late(t, b.pf(0), 2)
			wantNumVFs(t, b, b.pf(0), 2)
			for _, addr := range vfAddrs(t, b, b.pf(0)) {
				if l, err := b.LinkOf(host, addr); !errors.Is(err, kernel.ErrNoLink) {
					t.Errorf("LinkOf(%s) = %+v, %v; want ErrNoLink", addr, l, err)
				}
			}
			appear()
			for _, addr := range vfAddrs(t, b, b.pf(0)) {
				l := linkOf(t, b, host, addr)
				if f := must1(b.Function(addr))(t); !slices.Equal(f.Netdevs, []string{l.Name}) || f.Driver != "igbvf" {
					t.Errorf("got the function %+v, want the driver igbvf and the link %s", f, l.Name)
				}
			}
		}},
		{name: "the VFs of two PFs are independent", on: vfs, vfs: 2, twoPFs: true, run: func(on trial) {
			t, b := on.t, on.bench
			must(t, b.SetVF(b.pf(0), 1, kernel.VFChange{VLAN: new(100)}))
			wantVF(t, b, b.pf(0), kernel.VF{ID: 1, VLAN: 100})
			wantVF(t, b, b.pf(1), kernel.VF{ID: 1})
			all := slices.Concat(vfAddrs(t, b, b.pf(0)), vfAddrs(t, b, b.pf(1)))
			slices.Sort(all)
			if len(slices.Compact(all)) != 4 {
				t.Errorf("got %v, want four different ones", all)
			}
			must(t, b.SetNumVFs(b.pf(0), 0))
			wantNumVFs(t, b, b.pf(1), 2)
		}},
	}
}

func vfRules() []rule {
	return []rule{
		{name: "VLAN and QoS of a VF can be changed separately and restored", on: vfs, vfs: 2, run: func(on trial) {
			t, b := on.t, on.bench
			pf := b.pf(0)
			wantVF(t, b, pf, kernel.VF{ID: 0, Trust: new(false), Spoof: new(true)})
			must(t, b.SetVF(pf, 0, kernel.VFChange{VLAN: new(7), QoS: new(3)}))
			before := must1(b.VF(pf, 0))(t)

			must(t, b.SetVF(pf, 0, kernel.VFChange{VLAN: new(100), QoS: new(5)}))
			wantVF(t, b, pf, kernel.VF{ID: 0, VLAN: 100, QoS: 5})
			must(t, b.SetVF(pf, 0, kernel.VFChange{VLAN: new(101)}))
			wantVF(t, b, pf, kernel.VF{ID: 0, VLAN: 101, QoS: 5})
			must(t, b.SetVF(pf, 0, kernel.VFChange{QoS: new(0)}))
			wantVF(t, b, pf, kernel.VF{ID: 0, VLAN: 101})

			must(t, b.SetVF(pf, 0, kernel.VFChange{VLAN: &before.VLAN, QoS: &before.QoS}))
			wantVF(t, b, pf, before)
			wantVF(t, b, pf, kernel.VF{ID: 1})
			must(t, b.SetVF(pf, 0, kernel.VFChange{VLAN: new(0)}))
			wantVF(t, b, pf, kernel.VF{ID: 0})
		}},
		{name: "invalid VF settings are refused", on: vfs, vfs: 2, run: func(on trial) {
			t, b := on.t, on.bench
			for _, c := range []kernel.VFChange{{VLAN: new(-1)}, {VLAN: new(4095)}, {QoS: new(8)}, {QoS: new(-1)}, {MAC: mac("02:00:00:00:00:00:00:01")}} {
				if err := b.SetVF(b.pf(0), 0, c); !errors.Is(err, syscall.EINVAL) {
					t.Errorf("SetVF(%+v) = %v, want EINVAL", c, err)
				}
			}
			if err := b.SetVF(b.pf(0), 5, kernel.VFChange{VLAN: new(1)}); !errors.Is(err, fs.ErrNotExist) {
				t.Errorf("no such VF: %v", err)
			}
			wantVF(t, b, b.pf(0), kernel.VF{ID: 0})
		}},
		{name: "trust and spoof check of a VF", on: vfs, vfs: 2, run: func(on trial) {
			t, b := on.t, on.bench
			must(t, b.SetVF(b.pf(0), 1, kernel.VFChange{Trust: new(true), Spoof: new(false)}))
			wantVF(t, b, b.pf(0), kernel.VF{ID: 1, Trust: new(true), Spoof: new(false)})
			wantVF(t, b, b.pf(0), kernel.VF{ID: 0, Trust: new(false), Spoof: new(true)})
			must(t, b.SetVF(b.pf(0), 1, kernel.VFChange{Trust: new(false), Spoof: new(true)}))
			wantVF(t, b, b.pf(0), kernel.VF{ID: 1, Trust: new(false), Spoof: new(true)})
		}},
		{name: "a MAC set through the PF while the VF is up applies when the VF next comes up", on: vfs, vfs: 2, run: func(on trial) {
			t, b := on.t, on.bench
			l := b.subject(t)
			fixed := mac("02:aa:00:00:00:01")
			must(t, b.SetUp(host, l.Index, true))
			must(t, b.SetVF(b.pf(0), 0, kernel.VFChange{MAC: fixed}))
			wantVF(t, b, b.pf(0), kernel.VF{ID: 0, MAC: fixed})
			if got := find(t, b, host, l.Index); got.MAC.String() != l.MAC.String() {
				t.Errorf("MAC changed immediately to %s", got.MAC)
			}
			must(t, b.SetUp(host, l.Index, false))
			must(t, b.SetUp(host, l.Index, true))
			if got := find(t, b, host, l.Index); got.MAC.String() != fixed.String() {
				t.Errorf("MAC is %s", got.MAC)
			}
		}},
		{name: "a MAC set through the PF applies after the VF is rebound and brought up", on: vfs, vfs: 2, run: func(on trial) {
			t, b := on.t, on.bench
			l := b.subject(t)
			fixed := mac("02:aa:00:00:00:02")
			must(t, b.SetVF(b.pf(0), 0, kernel.VFChange{MAC: fixed}))
			b.unbind(t, l.PCI)
			b.bind(t, l.PCI, "igbvf")
			l = linkOf(t, b, host, l.PCI)
			must(t, b.SetUp(host, l.Index, true))
			if got := find(t, b, host, l.Index); got.MAC.String() != fixed.String() {
				t.Errorf("MAC is %s", got.MAC)
			}
		}},
		{name: "a VF cannot change a MAC set through the PF until the PF clears it", on: vfs, vfs: 2, run: func(on trial) {
			t, b := on.t, on.bench
			l := b.subject(t)
			fixed := mac("02:aa:00:00:00:03")
			mine := mac("02:bb:00:00:00:03")
			must(t, b.SetVF(b.pf(0), 0, kernel.VFChange{MAC: fixed}))
			must(t, b.SetUp(host, l.Index, true))

			want := kernel.StateOf(find(t, b, host, l.Index))
			want.MAC = mine
			want.MTU = 1400
			got, err := b.Restore(host, l.Index, want)
			if !errors.Is(err, syscall.EADDRNOTAVAIL) {
				t.Errorf("error is %v", err)
			}
			if got.MAC.String() != fixed.String() || got.MTU != 1400 || !got.Up {
				t.Errorf("link is %+v", got)
			}

			must(t, b.SetVF(b.pf(0), 0, kernel.VFChange{MAC: mac("00:00:00:00:00:00")}))
			got, err = b.Restore(host, l.Index, want)
			if err != nil || got.MAC.String() != mine.String() {
				t.Errorf("link is %+v, %v", got, err)
			}
			wantVF(t, b, b.pf(0), kernel.VF{ID: 0, MAC: mine})
		}},
		{name: "a trusted VF can change a MAC set through the PF", on: vfs, vfs: 2, run: func(on trial) {
			t, b := on.t, on.bench
			l := b.subject(t)
			fixed := mac("02:aa:00:00:00:05")
			mine := mac("02:bb:00:00:00:05")
			must(t, b.SetVF(b.pf(0), 0, kernel.VFChange{MAC: fixed, Trust: new(true)}))
			want := kernel.StateOf(find(t, b, host, l.Index))
			want.MAC = mine
			want.Up = true
			got, err := b.Restore(host, l.Index, want)
			if err != nil || got.MAC.String() != mine.String() {
				t.Errorf("link is %+v, %v", got, err)
			}
			wantVF(t, b, b.pf(0), kernel.VF{ID: 0, MAC: mine})
		}},
		{name: "VF settings on the PF survive deletion of the VF's namespace", on: vfs, vfs: 2, run: func(on trial) {
			t, b := on.t, on.bench
			l := b.subject(t)
			pod := b.namespace(t)
			kept := kernel.VF{ID: 0, MAC: mac("02:aa:00:00:00:04"), VLAN: 100, QoS: 3, Trust: new(false), Spoof: new(false)}
			must(t, b.SetVF(b.pf(0), 0, kernel.VFChange{MAC: kept.MAC, VLAN: &kept.VLAN, QoS: &kept.QoS, Trust: kept.Trust, Spoof: kept.Spoof}))
			moved, err := b.Move(host, l.Index, pod, fakePod)
			must(t, err)
			must(t, b.SetUp(pod, moved.Index, true))
			wantVF(t, b, b.pf(0), kept)
			b.destroy(t, pod)
			linkOf(t, b, host, l.PCI)
			wantVF(t, b, b.pf(0), kept)
		}},
		{name: "recreated VFs have default settings", on: vfs, vfs: 2, run: func(on trial) {
			t, b := on.t, on.bench
			must(t, b.SetVF(b.pf(0), 0, kernel.VFChange{VLAN: new(100), QoS: new(3), Trust: new(true), Spoof: new(false)}))
			must(t, b.SetNumVFs(b.pf(0), 0))
			must(t, b.SetNumVFs(b.pf(0), 1))
			wantVF(t, b, b.pf(0), kernel.VF{ID: 0, Trust: new(false), Spoof: new(true)})
		}},
		{name: "a PF that refuses VLANs (switchdev) changes nothing", injected: "no available NIC supports switchdev", vfs: 2, run: func(on trial) {
			t, b := on.t, on.bench
			b.(*fakeBench).Fail("SetVF", syscall.EOPNOTSUPP)
			if err := b.SetVF(b.pf(0), 0, kernel.VFChange{VLAN: new(1)}); !errors.Is(err, syscall.EOPNOTSUPP) {
				t.Error(err)
			}
			wantVF(t, b, b.pf(0), kernel.VF{ID: 0})
		}},
	}
}

func driverRules() []rule {
	return []rule{
		{name: "a PF is renamed", on: vfs, vfs: 2, run: func(on trial) {
			t, b := on.t, on.bench
			pf := linkOf(t, b, host, b.pf(0))
			must(t, b.Rename(host, pf.Index, "renamed"))
			must(t, b.SetVF(b.pf(0), 0, kernel.VFChange{VLAN: new(5)}))
			wantVF(t, b, b.pf(0), kernel.VF{ID: 0, VLAN: 5})
			assert.Equal(t, []string{"renamed"}, must1(b.Function(b.pf(0)))(t).Netdevs)
			must(t, b.Rename(host, pf.Index, pf.Name))
		}},
		{name: "a PF in another namespace keeps its VFs, but their settings cannot be read", on: vfs, vfs: 2, run: func(on trial) {
			t, b := on.t, on.bench
			pf := linkOf(t, b, host, b.pf(0))
			pod := b.namespace(t)
			moved, err := b.Move(host, pf.Index, pod, "pf")
			must(t, err)
			wantNumVFs(t, b, b.pf(0), 2)
			_, err = b.VF(b.pf(0), 0)
			assert.ErrorIs(t, err, kernel.ErrNoLink)
			assert.Empty(t, must1(b.Function(b.pf(0)))(t).Netdevs)
			_, err = b.Move(pod, moved.Index, host, pf.Name)
			must(t, err)
		}},
		{name: "a PF is unbound, with a VF in a namespace, and bound again", on: vfs, vfs: 2, run: func(on trial) {
			t, b := on.t, on.bench
			pf := b.pf(0)
			l := b.subject(t)
			pod := b.namespace(t)
			_, err := b.Move(host, l.Index, pod, fakePod)
			must(t, err)

			b.unbind(t, pf)
			wantNumVFs(t, b, pf, 0)
			gone(t, b, pod, l.PCI)
			gone(t, b, host, pf)
			f := must1(b.Function(pf))(t)
			assert.Empty(t, f.Driver)
			assert.Empty(t, f.Netdevs)
			assert.NotZero(t, f.TotalVFs)
			assert.ErrorIs(t, b.SetNumVFs(pf, 1), fs.ErrNotExist)
			_, err = b.VF(pf, 0)
			assert.ErrorIs(t, err, kernel.ErrNoLink)

			b.bind(t, pf, "igb")
			linkOf(t, b, host, pf)
			wantNumVFs(t, b, pf, 0)
			must(t, b.SetNumVFs(pf, 2))
			linkOf(t, b, host, l.PCI)
		}},
		{name: "a VF is unbound in a namespace, and bound again", on: vfs, vfs: 2, run: func(on trial) {
			t, b := on.t, on.bench
			l := b.subject(t)
			pod := b.namespace(t)
			must(t, b.SetVF(b.pf(0), 0, kernel.VFChange{VLAN: new(100)}))
			_, err := b.Move(host, l.Index, pod, fakePod)
			must(t, err)

			b.unbind(t, l.PCI)
			gone(t, b, pod, l.PCI)
			f := must1(b.Function(l.PCI))(t)
			assert.Empty(t, f.Driver)
			assert.Equal(t, b.pf(0), f.PF)
			assert.Zero(t, f.VFID)
			assert.Empty(t, f.Netdevs)
			wantVF(t, b, b.pf(0), kernel.VF{ID: 0, VLAN: 100})

			b.bind(t, l.PCI, "igbvf")
			onHost := linkOf(t, b, host, l.PCI)
			assert.False(t, onHost.Up)
			assert.NotEqual(t, fakePod, onHost.Name)
			assert.Empty(t, onHost.AltNames)
		}},
		{name: "the VF driver is reloaded", on: vfs, run: func(on trial) {
			t, b := on.t, on.bench
			appear := b.late(t, b.pf(0), 1)
			must(t, b.SetVF(b.pf(0), 0, kernel.VFChange{VLAN: new(100)}))
			appear()
			linkOf(t, b, host, vfAddrs(t, b, b.pf(0))[0])
			wantVF(t, b, b.pf(0), kernel.VF{ID: 0, VLAN: 100})
		}},
		{name: "a VF bound to vfio-pci has no link, and keeps its VLAN", on: vfs, vfs: 2, run: func(on trial) {
			t, b := on.t, on.bench
			l := b.subject(t)
			must(t, b.SetVF(b.pf(0), 0, kernel.VFChange{VLAN: new(100)}))
			b.unbind(t, l.PCI)
			b.bind(t, l.PCI, "vfio-pci")
			f := must1(b.Function(l.PCI))(t)
			assert.Equal(t, "vfio-pci", f.Driver)
			assert.Empty(t, f.Netdevs)
			assert.NotEmpty(t, f.IOMMUGroup)
			assert.False(t, f.Opened, "before it is opened")
			for range 2 {
				closeDevice := b.open(t, f)
				assert.True(t, must1(b.Function(l.PCI))(t).Opened, "while it is open")
				closeDevice()
				assert.False(t, must1(b.Function(l.PCI))(t).Opened, "after it is closed")
			}
			_, err := b.LinkOf(host, l.PCI)
			assert.ErrorIs(t, err, kernel.ErrNoLink)
			wantVF(t, b, b.pf(0), kernel.VF{ID: 0, VLAN: 100})

			must(t, b.SetVF(b.pf(0), 0, kernel.VFChange{VLAN: new(0)}))
			b.unbind(t, l.PCI)
			b.bind(t, l.PCI, "igbvf")
			linkOf(t, b, host, l.PCI)
		}},
		{name: "Watch reports once at startup, then on link and VF count changes", on: vfs, run: func(on trial) {
			t, b := on.t, on.bench
			var fromUevent atomic.Int64
			next := func(what string, change func()) {
				before := fromUevent.Load()
				change()
				eventually.True(t, "a notification for "+what, func() bool { return fromUevent.Load() > before })
			}
			watch(t, b, &fromUevent, func() {
				pf := linkOf(t, b, host, b.pf(0))
				next("a link that goes down", func() { must(t, b.SetUp(host, pf.Index, false)) })
				next("a link that comes up", func() { must(t, b.SetUp(host, pf.Index, true)) })
				next("VFs", func() { must(t, b.SetNumVFs(b.pf(0), 1)) })
				vf := vfAddrs(t, b, b.pf(0))[0]
				linkOf(t, b, host, vf)
				next("a driver that is unbound", func() { b.unbind(t, vf) })
				next("no VFs", func() { must(t, b.SetNumVFs(b.pf(0), 0)) })
			})
		}},
		{name: "Watch reports changes to ordinary links", on: links, vfs: 2, run: func(on trial) {
			t, b := on.t, on.bench
			var fromUevent atomic.Int64
			l := b.subject(t)
			watch(t, b, &fromUevent, func() {
				before := fromUevent.Load()
				must(t, b.SetUp(host, l.Index, true))
				eventually.True(t, "a notification", func() bool { return fromUevent.Load() > before })
			})
		}},
		{name: "Functions reports unreadable functions and lists the others", injected: "a real sysfs cannot be made to fail reads", vfs: 2, run: func(on trial) {
			t, b := on.t, on.bench
			b.(*fakeBench).Fail("Functions", syscall.EIO)
			all, err := b.Functions()
			assert.ErrorIs(t, err, syscall.EIO)
			assert.Len(t, all, 4)
		}},
	}
}

// watch runs f during a Watch and checks that Watch stops cleanly.
func watch(t *testing.T, b bench, fromUevent *atomic.Int64, f func()) {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() { done <- b.Watch(ctx, func() { fromUevent.Add(1) }) }()
	eventually.True(t, "the initial notification", func() bool { return fromUevent.Load() > 0 })
	f()
	cancel()
	if err := <-done; err != nil {
		t.Errorf("watch ended with %v", err)
	}
}
