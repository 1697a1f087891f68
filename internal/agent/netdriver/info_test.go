// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package netdriver

import (
	"log/slog"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/weftnet/weft/internal/cni/devices"
	"github.com/weftnet/weft/internal/dra/device"
	"github.com/weftnet/weft/internal/dra/provider/sriov"
	"github.com/weftnet/weft/internal/dra/state"
)

func TestPodDevicesAreOnlyThePodsOwn(t *testing.T) {
	store, err := state.New(slog.New(slog.DiscardHandler), device.SRIOV)
	require.NoError(t, err)
	vf := sriov.Device{Addr: "0000:03:10.0"}
	store.Put(device.Allocation{DeviceName: "vf", Manager: device.SRIOV, PreparedDevice: vf, PodUID: "u1", Driver: "ex.com", Pool: "fast"})
	d := &Driver{store: store}

	assert.Equal(t, []devices.PreparedDevice{{Name: "vf", Resource: "ex.com/fast", ID: "0000:03:10.0"}}, d.PodDevices("u1").Devices)
	assert.Empty(t, d.PodDevices("u2").Devices)
}

func TestDeviceInfoNamesOnlyThePodsOwnVF(t *testing.T) {
	store, err := state.New(slog.New(slog.DiscardHandler), device.SRIOV)
	if err != nil {
		t.Fatal(err)
	}
	store.Put(device.Allocation{DeviceName: "vf", Manager: device.SRIOV, PreparedDevice: sriov.Device{Addr: "0000:03:10.0"}, PodUID: "u1"})
	d := &Driver{store: store, recovered: make(chan struct{})}
	close(d.recovered)
	for _, c := range []struct{ pod, id, want string }{
		{"u1", "0000:03:10.0", `{"type":"pci","version":"1.1.0","pci":{"pci-address":"0000:03:10.0"}}`},
		{"u1", "0000:03:10.2", ""},
		{"u2", "0000:03:10.0", ""},
	} {
		if got, err := d.DeviceInfo(c.pod, c.id); err != nil || string(got) != c.want {
			t.Errorf("device %s of pod %s: got %s, %v; want %q", c.id, c.pod, got, err, c.want)
		}
	}
}
