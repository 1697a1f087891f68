// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package driver

import (
	"log/slog"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/weftnet/weft/api/v2alpha1"
)

// Every version must read this sample from the first release. Never regenerate it.
func TestCheckpointOfVersion1(t *testing.T) {
	d := New(Config{Node: "n1", StateDir: "testdata/state/v1", Log: slog.New(slog.DiscardHandler)})
	d.load()
	want := defaults()
	want.DeviceManagerConfigs = &v2alpha1.DeviceManagerConfigs{
		Dummy: &v2alpha1.DummyConfig{Enabled: true, Count: 1},
		SRIOV: &v2alpha1.SRIOVConfig{Enabled: true, Ifaces: []v2alpha1.SRIOVInterface{{IfName: "ens1f0", VFCount: 4}}},
	}
	want.Pools = []v2alpha1.DevicePool{{Name: "a", Filter: &v2alpha1.DeviceFilter{DeviceManagers: []string{"dummy"}}}}
	if diff := cmp.Diff(want, d.activeSpec()); diff != "" {
		t.Errorf("spec (-want +got):\n%s", diff)
	}
}
