// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

// Package hostnic manages whole host interfaces that the administrator lists, such as the
// additional NICs of a cloud VM.
//
// An interface must be down to be advertised or prepared. Addresses and upper links do not
// reveal every use: unnumbered routing and raw sockets need none. A link is identified by its
// permanent MAC address or its parent device, which a pod cannot change.
package hostnic

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"github.com/weftnet/weft/api/v2alpha1"
	"github.com/weftnet/weft/internal/dra/device"
	"github.com/weftnet/weft/internal/dra/provider"
	"github.com/weftnet/weft/internal/errtext"
	"github.com/weftnet/weft/internal/host/kernel"
	"github.com/weftnet/weft/internal/host/pci"
)

// Kernel is the subset of kernel.Host that the manager uses.
type Kernel interface {
	Links(ns kernel.Namespace) ([]kernel.Link, error)
	HostLinks() ([]kernel.Link, error)
	device.RDMAReader
	device.Tuner
	Function(addr pci.Addr) (pci.Function, error)
	Unplugged(parent string) bool
	Restore(ns kernel.Namespace, index int, want kernel.LinkState) (kernel.Link, error)
	Watch(ctx context.Context, changed func()) error
}

// Config configures a Manager. Only Report is optional.
type Config struct {
	Kernel   Kernel
	Prepared func(name string) bool         // whether a claim holds the device
	Report   func(ifName string, err error) // see provider.Config
	Log      *slog.Logger
}

// Manager is the device.Manager of host interfaces.
type Manager struct {
	*provider.Loop[v2alpha1.HostNICConfig]

	conf Config
}

var _ device.RDMAManager = (*Manager)(nil)

// New returns a Manager that is disabled until Configure.
func New(conf Config) *Manager {
	return &Manager{conf: conf, Loop: provider.New(v2alpha1.HostNICConfig{}, provider.Config{
		Watch:  conf.Kernel.Watch,
		Report: conf.Report,
		Log:    conf.Log,
		LogKey: "device",
	})}
}

// Type is device.HostNIC.
func (m *Manager) Type() device.ManagerType { return device.HostNIC }

// Run implements device.Manager.
func (m *Manager) Run(ctx context.Context, publish func([]device.Device)) error {
	m.Scan(ctx, m.scan, publish)
	return nil
}

func (m *Manager) scan(spec v2alpha1.HostNICConfig) provider.Result {
	result := provider.Result{Problems: map[string]error{}}
	if !spec.Enabled {
		return result
	}
	links, err := m.conf.Kernel.HostLinks()
	if err != nil {
		result.Problems[""] = err
		return result
	}
	for _, name := range spec.IfNames {
		if d, _, err := m.usable(name, links); err == nil {
			result.Devices = append(result.Devices, d)
		} else if !m.conf.Prepared(d.Name()) {
			result.Problems[name] = fmt.Errorf("not advertised: %w", err)
		}
	}
	return result
}

// usable finds an interface among the host's links and checks that a pod may take it.
func (m *Manager) usable(name string, links []kernel.Link) (d Device, link kernel.Link, err error) {
	d.IfName = name
	i := slices.IndexFunc(links, func(l kernel.Link) bool { return l.Name == name })
	if i < 0 {
		return d, link, fmt.Errorf("the host has no interface %s", name)
	}
	link = links[i]
	var f pci.Function
	if link.PCI != "" {
		if f, err = m.conf.Kernel.Function(link.PCI); err != nil {
			return d, link, err
		}
	}
	switch use := device.UsedOnHost(link); {
	case link.Parent == "":
		err = fmt.Errorf("%s is a virtual link, which would be destroyed with the pod", name)
	case f.PF != "" || f.NumVFs > 0:
		err = fmt.Errorf("%s is a VF or has VFs; use the sriov device manager", name)
	case slices.ContainsFunc(links, func(l kernel.Link) bool { return l.Parent == link.Parent && l.Index != link.Index }):
		err = fmt.Errorf("%s shares device %s with another interface", name, link.Parent)
	case use != "":
		err = fmt.Errorf("%s is used by the host: %s; if the host does not need it, "+
			"make it unmanaged in NetworkManager or systemd-networkd, remove its addresses and set it down", name, use)
	case link.Up:
		err = fmt.Errorf("%s is up, so the host may be using it; if it is not, run: ip link set %s down", name, errtext.Word(name, "LINK"))
	}
	return newDevice(link, f, links), link, err
}

// newDevice describes one of the host's links. f is zero unless it is a PCI function's.
func newDevice(link kernel.Link, f pci.Function, links []kernel.Link) Device {
	d := Device{IfName: link.Name, Parent: link.Parent, PermMAC: link.PermMAC.String(), NUMANode: -1}
	if f.Addr != "" {
		d.Addr = f.Addr
		d.Driver = f.Driver
		d.Vendor = f.Vendor
		d.DeviceID = f.Device
		d.Topology = device.TopologyOf(f)
	}
	if device.OverwritesPermMAC(f.Driver) || slices.ContainsFunc(links, func(l kernel.Link) bool { return l.Index != link.Index && d.is(l) }) {
		d.PermMAC = ""
	}
	return d
}

// RestoreDevice implements device.Manager.
func (m *Manager) RestoreDevice(data json.RawMessage) (device.Device, error) {
	d := Device{NUMANode: -1}
	if err := json.Unmarshal(data, &d); err != nil {
		return nil, fmt.Errorf("read host interface: %w", err)
	}
	if d.IfName == "" || d.Parent == "" {
		return nil, errors.New("read host interface: IfName or Parent is missing")
	}
	return d, nil
}

// saved is a NIC's state before a claim.
type saved struct {
	kernel.LinkState

	RDMA   pci.RDMADevice `json:"rdma,omitzero"`
	Tuning *device.Tuning `json:"tuning,omitempty"`
}

// decode returns only the name if the saved state is unreadable.
func decode(dev device.Device, data device.Saved) (d Device, s saved) {
	d, _ = dev.(Device)
	if err := json.Unmarshal(data, &s); err != nil {
		s = saved{Name: d.IfName}
	}
	return d, s
}

// Inspect checks again that the interface is unused, and saves its state.
func (m *Manager) Inspect(dev device.Device, config v2alpha1.DeviceConfig) (device.Saved, error) {
	links, err := m.conf.Kernel.HostLinks()
	if err != nil {
		return nil, err
	}
	d, _ := dev.(Device)
	now, link, err := m.usable(d.IfName, links)
	if err != nil {
		return nil, err
	}
	if err := device.CheckMTU(link, config); err != nil {
		return nil, err
	}
	if !d.is(link) {
		return nil, fmt.Errorf("%s is now NIC %s instead of %s; recreate the pod", d.IfName, cmp.Or(now.PermMAC, now.Parent), cmp.Or(d.PermMAC, d.Parent))
	}
	s := saved{LinkState: kernel.StateOf(link)}
	if s.Tuning, err = device.SaveTuning(m.conf.Kernel, link); err == nil && now.RDMA {
		s.RDMA, err = m.conf.Kernel.RDMA(now.Addr)
	}
	if err != nil {
		return nil, err
	}
	return json.Marshal(s)
}

// Setup changes nothing, because all settings are applied inside the pod. It returns the NIC with its
// current parent device and PCI address, which a reboot can change.
func (m *Manager) Setup(_ context.Context, dev device.Device, _ v2alpha1.DeviceConfig, _ device.Saved) (device.Device, error) {
	d, _ := dev.(Device)
	links, err := m.conf.Kernel.Links(kernel.Namespace{})
	if now, link, _ := m.usable(d.IfName, links); now.Parent != "" && d.is(link) { // Inspect has checked it
		return now, nil
	}
	return dev, err
}

// Free waits for the link to be on the host and restores it.
func (m *Manager) Free(ctx context.Context, dev device.Device, _ v2alpha1.DeviceConfig, data device.Saved) error {
	defer m.Rescan()
	d, s := decode(dev, data)
	link, err := device.AwaitLink(ctx, time.Second, func() (kernel.Link, error) { return m.Link(kernel.Namespace{}, dev, data) })
	switch {
	case s.Tuning.Outdated(), errors.Is(err, kernel.ErrNoLink) && m.unplugged(d):
		return nil // nothing of the pod is left
	case err != nil:
		return fmt.Errorf("%s is not in the host's network namespace; stop any process that holds the pod's namespace: %w", d.IfName, err)
	case device.UsedOnHost(link) != "":
		return nil // the host has started using it; restoring would disconnect it
	}
	return errors.Join(device.Restore(m.conf.Kernel, link, s.LinkState, m.conf.Log), s.Tuning.Restore(m.conf.Kernel, link))
}

// unplugged reports whether a NIC's parent device is gone, or is now another NIC's.
func (m *Manager) unplugged(d Device) bool {
	links, _ := m.conf.Kernel.Links(kernel.Namespace{}) // without links, Free fails and is repeated
	return m.conf.Kernel.Unplugged(d.Parent) || slices.ContainsFunc(links, func(l kernel.Link) bool { return l.Parent == d.Parent && !d.is(l) })
}

// Link finds the interface by its identity.
func (m *Manager) Link(ns kernel.Namespace, dev device.Device, _ device.Saved) (kernel.Link, error) {
	links, err := m.conf.Kernel.Links(ns)
	d, ok := dev.(Device)
	for _, link := range links {
		if ok && d.is(link) {
			return link, nil
		}
	}
	return kernel.Link{}, fmt.Errorf("find the link of %s: %w", dev.Name(), cmp.Or(err, kernel.ErrNoLink))
}

// HostState returns the state that Inspect saved.
func (m *Manager) HostState(dev device.Device, data device.Saved) kernel.LinkState {
	_, s := decode(dev, data)
	return s.LinkState
}

// RDMA implements device.RDMAManager.
func (m *Manager) RDMA(dev device.Device, data device.Saved) pci.RDMADevice {
	if d, s := decode(dev, data); d.Addr != "" {
		return device.CurrentRDMA(m.conf.Kernel, d.Addr, s.RDMA)
	}
	return pci.RDMADevice{}
}

// Nodes returns nil.
func (m *Manager) Nodes(device.Device) []string { return nil }
