// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package sriov

import (
	"reflect"
	"slices"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/weftnet/weft/api/v2alpha1"
	"github.com/weftnet/weft/internal/dra/device"
	"github.com/weftnet/weft/internal/host/kernel"
)

// everySetting gives each VF setting a value that a new VF does not have.
func everySetting() v2alpha1.DeviceConfig {
	return v2alpha1.DeviceConfig{VLAN: 5, MAC: "02:00:00:00:00:07"}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// A new parameter must be in everySetting, or be listed here as one that the PF does not store.
func TestEveryParameterIsClassified(t *testing.T) {
	notOnPF := []string{
		"PodIfName", "MTU", "IPv4Addr", "IPv6Addr", "IPAMNetwork", "Routes", "InterfaceSysctlIPv4", "InterfaceSysctlIPv6", "Driver", "VhostNet",
	}
	for field, value := range reflect.ValueOf(everySetting()).Fields() {
		if value.IsZero() != slices.Contains(notOnPF, field.Name) {
			t.Errorf("want %s in either everySetting or notOnPF", field.Name)
		}
	}
}

func TestEverySettingIsAppliedRepairedAndRestored(t *testing.T) {
	r, config := newMachineRig(t), everySetting()
	id := r.dev.(Device).VFID
	read := func() kernel.VF {
		vf, err := r.machine.VF(pf0, id)
		must(t, err)
		return vf
	}
	must(t, r.machine.SetVF(pf0, id, kernel.VFChange{VLAN: new(77), QoS: new(3)}))
	before := read()
	saved, err := r.Inspect(r.dev, config)
	must(t, err)
	dev, err := r.Setup(t.Context(), r.dev, config, saved)
	must(t, err)
	prepared := read()
	for _, s := range device.VFSettings(config, false) {
		if s.Equal(before, s.Write) || !s.Equal(prepared, s.Write) {
			t.Errorf("want %s to be set only after Setup; the VF was %+v and is %+v", s.Name, before, prepared)
		}
		must(t, r.machine.SetVF(pf0, id, s.Read(before)))
		must(t, r.Repair(t.Context(), []device.Allocation{{PreparedDevice: dev, Config: config, Saved: saved}}))
		if diff := cmp.Diff(prepared, read()); diff != "" {
			t.Errorf("VF after it lost %s and was repaired (-want +got):\n%s", s.Name, diff)
		}
	}
	must(t, r.Free(t.Context(), dev, config, saved))
	if diff := cmp.Diff(before, read()); diff != "" {
		t.Errorf("released VF (-want +got):\n%s", diff)
	}
}
