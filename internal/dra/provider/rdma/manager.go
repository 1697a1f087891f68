// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

// Package rdma manages InfiniBand, RoCE and other RDMA devices apart from their network links.
//
// A claim changes nothing on the host: containers only get device nodes, so several claims can share a
// device. That needs the kernel's shared RDMA mode, in which every network namespace sees every device.
package rdma

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync/atomic"
	"time"

	"github.com/weftnet/weft/api/v2alpha1"
	"github.com/weftnet/weft/internal/dra/device"
	"github.com/weftnet/weft/internal/dra/provider"
	"github.com/weftnet/weft/internal/host/kernel"
	"github.com/weftnet/weft/internal/host/pci"
)

const (
	// scanInterval is short, because the kernel sends no notification when an InfiniBand port changes.
	scanInterval = 10 * time.Second
	nodeDir      = "/dev/infiniband/"
)

// Kernel is the subset of kernel.Host that the manager uses.
type Kernel interface {
	RDMADevices() ([]pci.RDMAInfo, error)
	RDMAExclusive() bool
	Function(addr pci.Addr) (pci.Function, error)
	Watch(ctx context.Context, changed func()) error
}

// Config configures a Manager. Only Report is optional.
type Config struct {
	Kernel Kernel
	Report func(subject string, err error) // see provider.Config
	Log    *slog.Logger
}

// Manager is the device.Manager of RDMA devices.
type Manager struct {
	*provider.Loop[v2alpha1.RDMAConfig]

	kernel  Kernel
	scanned atomic.Pointer[[]Device] // spares each of a device's claims a scan; nil while disabled
}

var (
	_ device.Monitor     = (*Manager)(nil)
	_ device.RDMAManager = (*Manager)(nil)
)

// New returns a Manager that is disabled until Configure.
func New(conf Config) *Manager {
	return &Manager{kernel: conf.Kernel, Loop: provider.New(v2alpha1.RDMAConfig{}, provider.Config{
		Watch:    conf.Kernel.Watch,
		Report:   conf.Report,
		Interval: scanInterval,
		Log:      conf.Log,
		LogKey:   "device",
	})}
}

// Type is device.RDMA.
func (m *Manager) Type() device.ManagerType { return device.RDMA }

// Run implements device.Manager.
func (m *Manager) Run(ctx context.Context, publish func([]device.Device)) error {
	m.Scan(ctx, m.scan, publish)
	return nil
}

func (m *Manager) scan(spec v2alpha1.RDMAConfig) (result provider.Result) {
	if !spec.Enabled {
		m.scanned.Store(nil)
		return result
	}
	all, err := m.list()
	if err != nil {
		result.Problems = map[string]error{"": err}
	}
	m.scanned.Store(&all)
	for _, d := range all {
		result.Devices = append(result.Devices, d)
	}
	return result
}

func (m *Manager) list() (all []Device, _ error) {
	found, err := m.kernel.RDMADevices()
	exclusive := len(found) > 0 && m.kernel.RDMAExclusive()
	for _, info := range onePerFunction(found) {
		d := m.describe(info)
		switch {
		case exclusive:
			d.unavailable = "the node is in exclusive RDMA mode, where pods can neither see nor share it; run: rdma system set netns shared"
		case d.verbs == "":
			d.unavailable = "it has no uverbs node; load the kernel module ib_uverbs"
		}
		all = append(all, d)
	}
	return all, err
}

// onePerFunction keeps the first device of each PCI function, preferring one that pods can open. ConnectX-8
// adds a second one for the subnet manager, which has no uverbs node and would get the same name.
func onePerFunction(found []pci.RDMAInfo) (kept []pci.RDMAInfo) {
	for _, info := range found {
		i := slices.IndexFunc(kept, func(other pci.RDMAInfo) bool { return !other.Software && other.PCI == info.PCI })
		switch {
		case info.Software || i < 0:
			kept = append(kept, info)
		case kept[i].Verbs == "" && info.Verbs != "":
			kept[i] = info
		}
	}
	return kept
}

func (m *Manager) describe(info pci.RDMAInfo) Device {
	d := Device{
		RDMAName:  info.Name,
		Software:  info.Software,
		LinkLayer: info.LinkLayer,
		IfName:    info.Netdev,
		Addr:      info.PCI,
		NUMANode:  -1,
		portState: info.PortState,
		verbs:     info.Verbs,
		cm:        info.CM,
	}
	if f, err := m.kernel.Function(info.PCI); err == nil {
		pf, _ := m.kernel.Function(f.PF) // only a VF has one
		d.Driver = f.Driver
		d.Vendor = f.Vendor
		d.DeviceID = f.Device
		d.Topology = device.TopologyOf(f)
		d.IfName = cmp.Or(d.IfName, cmp.Or(f.Netdevs...))
		d.PFName = cmp.Or(pf.Netdevs...)
	}
	d.RDMA = true
	return d
}

// current returns a device as the last scan saw it or, if fresh is set, as it is now.
func (m *Manager) current(dev device.Device, fresh bool) (Device, error) {
	all := m.scanned.Load()
	if fresh || all == nil {
		now, err := m.list()
		if err != nil {
			return Device{}, err
		}
		all = &now
	}
	name := dev.Name()
	if i := slices.IndexFunc(*all, func(d Device) bool { return d.Name() == name }); i >= 0 {
		return (*all)[i], nil
	}
	return Device{}, fmt.Errorf("RDMA device %s no longer exists; check its driver", name)
}

// RestoreDevice implements device.Manager.
func (m *Manager) RestoreDevice(data json.RawMessage) (device.Device, error) {
	d := Device{NUMANode: -1}
	if err := json.Unmarshal(data, &d); err != nil {
		return nil, fmt.Errorf("read RDMA device: %w", err)
	}
	if d.RDMAName == "" {
		return nil, errors.New("read RDMA device: RDMAName is missing")
	}
	return d, nil
}

// Inspect has nothing to save.
func (m *Manager) Inspect(device.Device, v2alpha1.DeviceConfig) (device.Saved, error) {
	return nil, nil
}

// Setup checks that pods can use the device, and returns it with its current name.
func (m *Manager) Setup(_ context.Context, dev device.Device, _ v2alpha1.DeviceConfig, _ device.Saved) (device.Device, error) {
	d, err := m.current(dev, true)
	if d.unavailable != "" {
		err = errors.New(d.unavailable)
	}
	return d, err
}

// Free has nothing to undo.
func (m *Manager) Free(context.Context, device.Device, v2alpha1.DeviceConfig, device.Saved) error {
	return nil
}

// Link returns kernel.ErrNoLink.
func (m *Manager) Link(kernel.Namespace, device.Device, device.Saved) (kernel.Link, error) {
	return kernel.Link{}, kernel.ErrNoLink
}

// HostState returns the zero value.
func (m *Manager) HostState(device.Device, device.Saved) kernel.LinkState { return kernel.LinkState{} }

// Nodes returns nil, because NRI would give these nodes to all of the pod's containers.
func (m *Manager) Nodes(device.Device) []string { return nil }

// RDMA implements device.RDMAManager. It omits the umad nodes, through which a pod could manage the fabric.
func (m *Manager) RDMA(dev device.Device, _ device.Saved) pci.RDMADevice {
	d, _ := m.current(dev, false) // Health reports it
	// The number of a missing device's node can pass to another device, so a container must fail to start.
	nodes := []string{nodeDir + cmp.Or(d.verbs, dev.Name()+"-is-missing")}
	if d.cm {
		nodes = append(nodes, nodeDir+"rdma_cm")
	}
	return pci.RDMADevice{Name: d.RDMAName, Nodes: nodes}
}

// Health implements device.Monitor.
func (m *Manager) Health(row device.Allocation) error {
	d, err := m.current(row.PreparedDevice, false)
	if err == nil && d.portState != pci.PortActive {
		err = fmt.Errorf("the port of RDMA device %s is %s; check its cable, and its link or subnet manager", d.RDMAName, d.state())
	}
	return err
}
