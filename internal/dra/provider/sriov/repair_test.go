// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package sriov

import (
	"net"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/weftnet/weft/api/v2alpha1"
	"github.com/weftnet/weft/internal/dra/device"
	"github.com/weftnet/weft/internal/host/kernel"
	"github.com/weftnet/weft/internal/host/kernel/kerneltest"
	"github.com/weftnet/weft/internal/host/pci"
)

const claimedMAC = "02:00:00:00:00:07"

var (
	chosenMAC = net.HardwareAddr{2, 8, 8, 8, 8, 8}
	zeroMAC   = make(net.HardwareAddr, 6)
)

// claimedVF is a VF of the fake kernel and its claim.
type claimedVF struct {
	*hostRig

	t      *testing.T
	vf     Device
	row    device.Allocation
	before kernel.VF
}

func newClaimedVF(t *testing.T, pfDriver string) *claimedVF {
	t.Helper()
	r := newHostRig(t)
	c := &claimedVF{hostRig: r, t: t, vf: r.dev.(Device)}
	r.kernel.ChangeFunction(pf0, func(f *pci.Function) { f.Driver = pfDriver })
	r.kernel.ChangeFunction(c.vf.Addr, func(f *pci.Function) { f.IOMMUGroup = "7" })
	return c
}

// asNew leaves a ConnectX VF without a MAC on its PF, and with a random one on its link.
func (c *claimedVF) asNew() {
	c.set(kernel.VFChange{MAC: zeroMAC, Spoof: new(false)})
	c.kernel.ChangeLink(kernel.Namespace{}, c.vf.KernelIfaceName, func(l *kernel.Link) { l.MAC = device.RandomMAC() })
}

func (c *claimedVF) set(change kernel.VFChange) {
	c.t.Helper()
	noError(c.t, c.kernel.SetVF(pf0, c.vf.VFID, change))
}

func (c *claimedVF) read() kernel.VF {
	c.t.Helper()
	vf, err := c.kernel.VF(pf0, c.vf.VFID)
	noError(c.t, err)
	return vf
}

func (c *claimedVF) claim(config v2alpha1.DeviceConfig) {
	c.t.Helper()
	c.before = c.read()
	saved, err := c.Inspect(c.vf, config)
	noError(c.t, err)
	dev, err := c.Setup(c.t.Context(), c.vf, config, saved)
	noError(c.t, err)
	c.row = device.Allocation{PreparedDevice: dev, Config: config, Saved: saved}
}

func (c *claimedVF) wantAfterRepair(mac string, writes int) {
	c.t.Helper()
	before := len(c.kernel.Calls())
	noError(c.t, c.Repair(c.t.Context(), []device.Allocation{c.row}))
	calls := c.kernel.Calls()[before:]
	if got := c.read().MAC.String(); got != mac || len(calls) != writes {
		c.t.Errorf("the PF has the MAC %s after %q, want %s after %d calls", got, calls, mac, writes)
	}
}

func (c *claimedVF) release() {
	c.t.Helper()
	noError(c.t, c.Free(c.t.Context(), c.row.PreparedDevice, c.row.Config, c.row.Saved))
	if diff := cmp.Diff(c.before, c.read()); diff != "" {
		c.t.Errorf("released VF (-want +got):\n%s", diff)
	}
}

func TestOnlyATrustedVFKeepsAnotherMAC(t *testing.T) {
	for name, tt := range map[string]struct {
		trust  v2alpha1.Switch
		change kernel.VFChange
		want   string
		writes int
	}{
		"trusted":              {v2alpha1.On, kernel.VFChange{MAC: chosenMAC}, chosenMAC.String(), 0},
		"trusted by the host":  {"", kernel.VFChange{MAC: chosenMAC, Trust: new(true)}, chosenMAC.String(), 0},
		"VLAN lost":            {v2alpha1.On, kernel.VFChange{MAC: chosenMAC, VLAN: new(0)}, chosenMAC.String(), 1},
		"cleared":              {v2alpha1.On, kernel.VFChange{MAC: zeroMAC}, claimedMAC, 1},
		"recreated":            {v2alpha1.On, kernel.VFChange{MAC: chosenMAC, VLAN: new(0), Trust: new(false)}, claimedMAC, 3},
		"untrusted":            {"", kernel.VFChange{MAC: chosenMAC}, claimedMAC, 1},
		"the claim forbids it": {v2alpha1.Off, kernel.VFChange{MAC: chosenMAC, Trust: new(true)}, claimedMAC, 2},
	} {
		t.Run(name, func(t *testing.T) {
			c := newClaimedVF(t, "ice")
			c.set(kernel.VFChange{Trust: tt.change.Trust})
			c.claim(v2alpha1.DeviceConfig{MAC: claimedMAC, VLAN: 5, Trust: tt.trust, Driver: v2alpha1.DriverVFIO})
			c.set(tt.change)
			c.wantAfterRepair(tt.want, tt.writes)
			c.release()
		})
	}
}

// unlisted is a PF whose VFs are resetting while it lists them.
type unlisted struct{ *kerneltest.Host }

func (unlisted) VFs(pci.Addr) (map[int]kernel.VF, error) { return map[int]kernel.VF{}, nil }

func TestResettingVFIsNotRepaired(t *testing.T) {
	c := newClaimedVF(t, "ice")
	c.claim(everySetting())
	c.conf.Kernel = unlisted{c.kernel}
	c.wantAfterRepair(claimedMAC, 0)
}

func TestConnectXChecksFramesAgainstTheLinksMAC(t *testing.T) {
	for _, onPF := range []net.HardwareAddr{zeroMAC, chosenMAC} {
		c := newClaimedVF(t, "mlx5_core")
		c.kernel.ChangeFunction(c.vf.Addr, func(f *pci.Function) { f.Driver = "mlx5_core" })
		c.asNew()
		linkMAC := func() string {
			link, err := c.kernel.LinkOf(kernel.Namespace{}, c.vf.Addr)
			noError(t, err)
			return link.MAC.String()
		}
		want := linkMAC()
		c.set(kernel.VFChange{MAC: onPF})
		c.claim(v2alpha1.DeviceConfig{SpoofCheck: v2alpha1.On})
		c.wantAfterRepair(want, 0)

		c.asNew()
		c.wantAfterRepair(want, 3)
		if got := linkMAC(); got != want {
			t.Errorf("the recreated link has the MAC %s, want %s", got, want)
		}

		c.set(kernel.VFChange{MAC: chosenMAC}) // as sriov-cni does for a pod that requests one
		c.wantAfterRepair(chosenMAC.String(), 0)
		c.release()
	}
}

func TestSpoofCheckGivesAGuestAMACOnlyWhereItNeedsOne(t *testing.T) {
	for _, tt := range []struct {
		driver  string
		onPF    net.HardwareAddr
		changes bool
	}{{"mlx5_core", zeroMAC, true}, {"mlx5_core", chosenMAC, false}, {"ice", zeroMAC, false}} {
		c := newClaimedVF(t, tt.driver)
		noError(t, c.kernel.Rebind(c.vf.Addr, v2alpha1.DriverVFIO))
		c.vf.Driver = v2alpha1.DriverVFIO
		c.set(kernel.VFChange{MAC: tt.onPF})
		c.claim(v2alpha1.DeviceConfig{SpoofCheck: v2alpha1.On})
		if got := c.read().MAC; cmp.Equal(got, tt.onPF) == tt.changes {
			t.Errorf("%s: the MAC %s became %s; want a change: %t", tt.driver, tt.onPF, got, tt.changes)
		}
		c.release()
	}
}
