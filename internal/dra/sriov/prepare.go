// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package sriov

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"syscall"
	"time"

	"github.com/weftnet/weft/api/v2alpha1"
	"github.com/weftnet/weft/internal/dra/device"
	"github.com/weftnet/weft/internal/host/kernel"
	"github.com/weftnet/weft/internal/wake"
)

// reserveFor is how long a VF counts as used after Inspect. By then Prepare, which the kubelet limits
// to 45 s, has failed or is visible through InUse.
const reserveFor = 2 * time.Minute

// saved is a VF's state before Setup.
type saved struct {
	PF   kernel.PCIAddr    `json:"pf"`
	VF   *kernel.VF        `json:"vf,omitempty"`   // settings on the PF; nil if not saved
	Link *kernel.LinkState `json:"link,omitempty"` // nil with vfio
}

func parseSaved(data device.Saved) (saved, error) {
	var s saved
	if len(data) == 0 {
		return s, nil
	}
	if err := json.Unmarshal(data, &s); err != nil {
		return saved{}, fmt.Errorf("read the saved state of a VF: %w", err)
	}
	return s, nil
}

// Inspect saves the VF's settings and protects it from a resize. The link must be in the host
// namespace and unused, because moving it would disconnect its user.
func (m *Manager) Inspect(dev device.Device, config v2alpha1.DeviceConfig) (device.Saved, error) {
	d, err := asVF(dev)
	if err != nil {
		return nil, err
	}
	f, err := m.function(d.Addr)
	if err != nil {
		return nil, err
	}
	if err := m.reserve(f); err != nil {
		return nil, err
	}
	s, err := m.inspect(f, config)
	if err != nil {
		m.unreserve(f.Addr)
		return nil, err
	}
	return json.Marshal(s)
}

func (m *Manager) inspect(f kernel.Function, config v2alpha1.DeviceConfig) (saved, error) {
	s := saved{PF: f.PF}
	// The driver may have changed since the scan.
	if err := fromFunction(f, kernel.Function{}).Check(config); err != nil {
		return saved{}, err
	}
	if config.VLAN != 0 {
		vf, err := m.conf.Kernel.VF(f.PF, f.VFID)
		if err != nil {
			return saved{}, fmt.Errorf("read VF %s: %w", f.Addr, err)
		}
		s.VF = &vf
	}
	if isVFIO(f.Driver) {
		if f.IOMMUGroup == "" {
			return saved{}, fmt.Errorf("VF %s is bound to %s but has no IOMMU group; enable the IOMMU",
				f.Addr, f.Driver)
		}
		return s, nil
	}
	link, err := m.conf.Kernel.LinkOf(kernel.Namespace{}, f.Addr)
	if errors.Is(err, kernel.ErrNoLink) {
		return saved{}, fmt.Errorf("VF %s (driver %s) has no link in the host's network namespace: "+
			"it is in a pod or still initializing: %w", f.Addr, f.Driver, err)
	}
	if err != nil {
		return saved{}, fmt.Errorf("find the link of VF %s: %w", f.Addr, err)
	}
	if why := usedOnHost(link); why != "" {
		return saved{}, fmt.Errorf("VF %s is used by the host: %s; stop using it or exclude it with the pool's filter", f.Addr, why)
	}
	s.Link = new(kernel.StateOf(link))
	return s, nil
}

// Setup sets the VF's VLAN on its PF.
func (m *Manager) Setup(
	_ context.Context, dev device.Device, config v2alpha1.DeviceConfig, data device.Saved,
) (device.Device, error) {
	d, err := asVF(dev)
	if err != nil {
		return nil, err
	}
	s, err := parseSaved(data)
	if err != nil {
		return nil, err
	}
	f, err := m.function(d.Addr)
	if err != nil {
		return nil, err
	}
	if config.VLAN != 0 {
		// An existing priority belongs to the previous VLAN.
		if err := m.setVLAN(f, int(config.VLAN), 0); err != nil {
			return nil, err
		}
	}
	pf, err := m.conf.Kernel.Function(f.PF)
	if err != nil {
		pf = kernel.Function{} // only needed for its name
	}
	prepared := fromFunction(f, pf)
	switch { // the link may be in a pod, or on the host under its pod name
	case s.Link != nil:
		prepared.KernelIfaceName = s.Link.Name
	case len(data) == 0 && d.Driver == prepared.Driver && d.KernelIfaceName != "":
		prepared.KernelIfaceName = d.KernelIfaceName // adopted claim
	}
	return prepared.Merge(d), nil
}

// Repair reapplies VLANs that were lost, for example when the VFs were recreated. It reads each PF
// once and writes only differences.
func (m *Manager) Repair(_ context.Context, rows []device.Allocation) error {
	read := map[kernel.PCIAddr]map[int]kernel.VF{}
	for _, row := range rows {
		if row.Config.VLAN == 0 {
			continue
		}
		d, err := asVF(row.PreparedDevice)
		if err != nil {
			return err
		}
		f, err := m.function(d.Addr)
		if err != nil {
			return err
		}
		if read[f.PF] == nil {
			if read[f.PF], err = m.conf.Kernel.VFs(f.PF); err != nil {
				return fmt.Errorf("check the VLAN of VF %s: %w", f.Addr, err)
			}
		}
		vf, ok := read[f.PF][f.VFID]
		if ok && vf.VLAN == int(row.Config.VLAN) && vf.QoS == 0 {
			continue
		}
		if err := m.setVLAN(f, int(row.Config.VLAN), 0); err != nil {
			return err
		}
		m.conf.Log.Warn("reapplied a VF's lost VLAN", "device", f.Addr, "pf", f.PF, "vlan", row.Config.VLAN, "found", vf.VLAN)
	}
	return nil
}

// Free restores the VF's saved settings. For an adopted claim it clears the requested VLAN. It fails
// while the link is outside the host namespace, where it may still be in use.
func (m *Manager) Free(
	ctx context.Context, dev device.Device, config v2alpha1.DeviceConfig, data device.Saved,
) error {
	d, err := asVF(dev)
	if err != nil {
		return err
	}
	s, err := parseSaved(data)
	if err != nil {
		return err
	}
	f, link, err := m.awaitHostLink(ctx, d, s)
	if err != nil {
		return err
	}
	if f.PF == "" {
		m.unreserve(d.Addr) // the VF and its settings no longer exist
		return nil
	}
	if config.VLAN != 0 {
		err = m.restoreVLAN(f, s)
	}
	if link != nil {
		err = errors.Join(err, m.restoreLink(f, s, d.KernelIfaceName, *link))
	}
	if err == nil {
		m.unreserve(d.Addr)
	}
	return err
}

// The kernel returns physical links asynchronously when their namespace is destroyed.
const (
	returnTimeout = time.Second
	returnPoll    = 10 * time.Millisecond
)

// awaitHostLink waits for the VF's link to be on the host. The Function is zero if the VF is gone, and
// the link is nil if none is expected.
func (m *Manager) awaitHostLink(ctx context.Context, d Device, s saved) (kernel.Function, *kernel.Link, error) {
	for deadline := time.Now().Add(returnTimeout); ; {
		f, err := m.conf.Kernel.Function(d.Addr)
		switch {
		case errors.Is(err, fs.ErrNotExist):
			return kernel.Function{}, nil, nil
		case err != nil:
			return f, nil, fmt.Errorf("find VF %s: %w", d.Addr, err)
		case f.PF == "" || s.Link == nil && d.KernelIfaceName == "" || device.Linkless(f.Driver):
			return f, nil, nil
		}
		link, err := m.conf.Kernel.LinkOf(kernel.Namespace{}, d.Addr)
		switch {
		case err == nil:
			return f, &link, nil
		case !errors.Is(err, kernel.ErrNoLink):
			return f, nil, fmt.Errorf("find the link of VF %s: %w", d.Addr, err)
		case time.Now().After(deadline):
			return f, nil, fmt.Errorf("the link of VF %s is not in the host's network namespace; "+
				"stop any process that holds the pod's namespace, or rebind the VF's driver: %w", d.Addr, err)
		}
		if !wake.Pause(ctx, returnPoll) {
			return f, nil, fmt.Errorf("wait for the link of VF %s: %w", d.Addr, context.Cause(ctx))
		}
	}
}

// restoreVLAN writes only on a difference, because a PF that rejected the claim's VLAN would reject
// this write too.
func (m *Manager) restoreVLAN(f kernel.Function, s saved) error {
	now, err := m.conf.Kernel.VF(f.PF, f.VFID)
	if err != nil {
		return fmt.Errorf("read VF %s from PF %s: %w", f.Addr, f.PF, err)
	}
	var before kernel.VF
	if s.VF != nil {
		before = *s.VF
	}
	if now.VLAN == before.VLAN && now.QoS == before.QoS {
		return nil
	}
	return m.setVLAN(f, before.VLAN, before.QoS)
}

// restoreLink resets a link that the kernel or a CNI plugin returned. It compares first, because
// restoring drops addresses and a link that never left may have some.
func (m *Manager) restoreLink(f kernel.Function, s saved, name string, link kernel.Link) error {
	want := kernel.StateOf(link)
	if want.Name = name; s.Link != nil {
		want = *s.Link
	}
	if link.Name == want.Name && link.MTU == want.MTU && link.MAC.String() == want.MAC.String() {
		return nil
	}
	err := device.Restore(m.conf.Kernel, link, want, m.conf.Log)
	if err != nil {
		return fmt.Errorf("restore the link of VF %s: %w", f.Addr, err)
	}
	return nil
}

func (m *Manager) setVLAN(f kernel.Function, vlan, qos int) error {
	err := m.conf.Kernel.SetVF(f.PF, f.VFID, kernel.VFChange{VLAN: &vlan, QoS: &qos})
	if errors.Is(err, syscall.EOPNOTSUPP) {
		return fmt.Errorf("set VLAN %d of VF %s: PF %s does not support VF VLANs, as in switchdev mode; "+
			"remove the vlan parameter or put the PF in legacy mode: %w", vlan, f.Addr, f.PF, err)
	}
	if err != nil {
		return fmt.Errorf("set VLAN %d of VF %s on PF %s: %w", vlan, f.Addr, f.PF, err)
	}
	return nil
}

// function reads a VF that must exist.
func (m *Manager) function(addr kernel.PCIAddr) (kernel.Function, error) {
	f, err := m.conf.Kernel.Function(addr)
	if err != nil {
		return kernel.Function{}, fmt.Errorf("find VF %s: %w", addr, err)
	}
	if f.PF == "" {
		return kernel.Function{}, fmt.Errorf("PCI device %s is not a VF", addr)
	}
	return f, nil
}

// reserve marks a VF as used, unless its PF is being resized.
func (m *Manager) reserve(f kernel.Function) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.resizing[f.PF] {
		return fmt.Errorf("PF %s is changing its VF count; VF %s is temporarily unavailable", f.PF, f.Addr)
	}
	m.reserved[f.Addr] = time.Now()
	return nil
}

func (m *Manager) unreserve(addr kernel.PCIAddr) {
	m.mu.Lock()
	defer m.mu.Unlock()
	delete(m.reserved, addr)
}

// beginResize blocks Inspect for a PF's VFs. It fails if one is reserved.
func (m *Manager) beginResize(pf kernel.PCIAddr, vfs []kernel.Function) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, vf := range vfs {
		if at, ok := m.reserved[vf.Addr]; ok && time.Since(at) < reserveFor {
			return fmt.Errorf("PF %s: cannot change the VF count while VF %s is being prepared", pf, vf.Addr)
		}
	}
	m.resizing[pf] = true
	return nil
}

func (m *Manager) endResize(pf kernel.PCIAddr) {
	m.mu.Lock()
	defer m.mu.Unlock()
	delete(m.resizing, pf)
}
