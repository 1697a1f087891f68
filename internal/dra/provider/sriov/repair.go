// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package sriov

import (
	"context"
	"fmt"
	"slices"

	"github.com/weftnet/weft/api/v2alpha1"
	"github.com/weftnet/weft/internal/dra/device"
	"github.com/weftnet/weft/internal/host/kernel"
	"github.com/weftnet/weft/internal/host/pci"
)

// vfsByPF has the settings that one Repair has read.
type vfsByPF map[pci.Addr]map[int]kernel.VF

// Repair reapplies settings that were lost, for example when the VFs were recreated. It writes no others,
// because a write can reset a VF that is in use.
func (m *Manager) Repair(ctx context.Context, rows []device.Allocation) error {
	read := vfsByPF{}
	for _, row := range rows {
		if err := m.repair(ctx, row, read); err != nil {
			return err
		}
	}
	return nil
}

func (m *Manager) repair(ctx context.Context, row device.Allocation, read vfsByPF) error {
	hasSettings := len(device.VFSettings(row.Config, false)) > 0
	if !hasSettings && row.Config.Driver == "" {
		return nil
	}

	d, s, err := decode(row.PreparedDevice, row.Saved)
	if err != nil {
		return err
	}
	m.keepOrigin(d.Addr, row.Config, s)
	f, err := m.function(d.Addr)
	if err != nil {
		return err
	}

	var vf kernel.VF
	if hasSettings {
		if vf, err = m.currentVF(ctx, f, read); err != nil {
			return fmt.Errorf("check the settings of VF %s: %w", f.Addr, err)
		}
	}
	settings := device.VFSettings(s.withCheckedMAC(row.Config), false)
	if bound := row.Config.Driver == "" || isVFIO(f.Driver); bound { // otherwise the workload has lost the VF
		settings = slices.DeleteFunc(settings, func(setting device.VFSetting) bool { return intact(setting, vf, row.Config) })
		if len(settings) == 0 {
			return nil
		}
	}

	if err := m.restoreCheckedMAC(f, s); err != nil {
		return err
	}
	if _, err := m.apply(ctx, f, settings, row.Config.Driver); err != nil {
		return err
	}
	m.conf.Log.WarnContext(ctx, "reapplied a VF's lost settings", "device", f.Addr, "pf", f.PF, "vlan", row.Config.VLAN, "found", vf.VLAN)
	return nil
}

// currentVF reads each PF once. It waits for a VF that is resetting, which would seem to have lost every setting.
func (m *Manager) currentVF(ctx context.Context, f pci.Function, read vfsByPF) (_ kernel.VF, err error) {
	if read[f.PF] == nil {
		if read[f.PF], err = m.conf.Kernel.VFs(f.PF); err != nil {
			return kernel.VF{}, err
		}
	}
	if vf, listed := read[f.PF][f.VFID]; listed {
		return vf, nil
	}
	return m.readVF(ctx, f)
}

// intact reports whether a setting needs no repair. A trusted workload may choose another MAC, as a bond does,
// and so may a NAD's plugin if the claim names none.
func intact(setting device.VFSetting, vf kernel.VF, config v2alpha1.DeviceConfig) bool {
	trusted := vf.Trust != nil && *vf.Trust && config.Trust != v2alpha1.Off
	if setting.Write.MAC != nil && (trusted || config.MAC == "") {
		return isSet(vf.MAC)
	}
	return setting.Equal(vf, setting.Write)
}
