// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package dummy

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"time"

	"github.com/weftnet/weft/api/v2alpha1"
	"github.com/weftnet/weft/internal/dra/device"
	"github.com/weftnet/weft/internal/dra/provider"
	"github.com/weftnet/weft/internal/host/kernel"
)

// Kernel is the subset of kernel.Host that the manager uses.
type Kernel interface {
	Links(ns kernel.Namespace) ([]kernel.Link, error)
	AddDummy(ns kernel.Namespace, name string) (kernel.Link, error)
	Restore(ns kernel.Namespace, index int, want kernel.LinkState) (kernel.Link, error)
	Rename(ns kernel.Namespace, index int, name string) error
	Remove(ns kernel.Namespace, index int) error
	Watch(ctx context.Context, changed func()) error
}

// Config configures a Manager. Kernel and Log are required.
type Config struct {
	Spec   v2alpha1.DummyConfig // Configure replaces it
	Kernel Kernel
	// Prepared optionally returns the claimed devices, which stay in the inventory when the count is
	// lowered.
	Prepared func() []string
	// Report optionally receives problems by device name; see provider.Config.
	Report func(name string, err error)
	// Interval is the time between periodic scans. The default is 30 s.
	Interval time.Duration
	Log      *slog.Logger
}

// Manager is the device.Manager of dummy links.
type Manager struct {
	*provider.Loop[v2alpha1.DummyConfig]

	conf Config
}

var _ device.Manager = (*Manager)(nil)

// New returns a Manager that does nothing until Run.
func New(conf Config) *Manager {
	if conf.Prepared == nil {
		conf.Prepared = func() []string { return nil }
	}
	return &Manager{conf: conf, Loop: provider.New(conf.Spec, provider.Config{
		Watch:    conf.Kernel.Watch,
		Report:   conf.Report,
		Interval: conf.Interval,
		Log:      conf.Log,
		LogKey:   "device",
	})}
}

// Type is device.Dummy.
func (m *Manager) Type() device.ManagerType { return device.Dummy }

// RestoreDevice implements device.Manager.
func (m *Manager) RestoreDevice(data json.RawMessage) (device.Device, error) { return restore(data) }

// Link finds the claim's link by its mark or MAC address.
func (m *Manager) Link(ns kernel.Namespace, dev device.Device, data device.Saved) (kernel.Link, error) {
	d, s, err := read(dev, data)
	if err != nil {
		return kernel.Link{}, err
	}
	links, err := m.conf.Kernel.Links(ns)
	if err != nil {
		return kernel.Link{}, err
	}
	return s.find(d, links)
}

// HostState returns the state that the link was created with.
func (m *Manager) HostState(dev device.Device, data device.Saved) kernel.LinkState {
	d, s, err := read(dev, data)
	if err != nil {
		return kernel.LinkState{}
	}
	return s.hostState(d)
}

// Nodes returns nil.
func (m *Manager) Nodes(device.Device) []string { return nil }

func read(dev device.Device, data device.Saved) (Device, saved, error) {
	d, ok := dev.(Device)
	if !ok {
		return Device{}, saved{}, fmt.Errorf("the dummy device manager received a %T; this is a bug in Weft, please report it", dev)
	}
	s, err := parseSaved(data)
	return d, s, err
}
