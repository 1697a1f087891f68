// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package netdriver

import (
	"log/slog"
	"testing"

	"github.com/weftnet/weft/internal/dra/device"
	"github.com/weftnet/weft/internal/dra/provider/sriov"
	"github.com/weftnet/weft/internal/dra/state"
)

func TestDeviceInfoNamesOnlyThePodsOwnVF(t *testing.T) {
	store, err := state.New(slog.New(slog.DiscardHandler), device.SRIOV)
	if err != nil {
		t.Fatal(err)
	}
	store.Put(device.Allocation{DeviceName: "vf", Manager: device.SRIOV, PreparedDevice: sriov.Device{Addr: "0000:03:10.0"}, PodUID: "u1"})
	d := &Driver{store: store, recovered: make(chan struct{})}
	close(d.recovered)
	for _, c := range []struct{ pod, name, want string }{{"u1", "vf", "0000:03:10.0"}, {"u1", "other", ""}, {"u2", "vf", ""}} {
		if got := d.PodDeviceID(c.pod, c.name); got != c.want {
			t.Errorf("device %s of pod %s: got the ID %q, want %q", c.name, c.pod, got, c.want)
		}
	}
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
