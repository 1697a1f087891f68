// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package kerneltest

import (
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strings"
	"syscall"

	"github.com/weftnet/weft/internal/host/kernel"
	"github.com/weftnet/weft/internal/host/pci"
)

const vfio = "vfio-pci"

func (f *function) newLink(name string) *link {
	return &link{Name: name, MAC: slices.Clone(f.mac), MTU: 1500, Kind: "device", PCI: f.Addr, Parent: "pci/" + string(f.Addr), PermMAC: f.mac}
}

// probe creates a function's link on the host, if its driver has one.
func (h *Host) probe(f *function) {
	if f.Driver == "" || strings.HasPrefix(f.Driver, "vfio") || h.linkOf(f.Addr) != nil {
		return
	}
	if pf := h.functions[f.PF]; pf != nil && pf.late && !f.awake {
		return
	}
	name := f.name
	if h.host().named(name) != nil {
		name = h.host().free("eth", 0)
	}
	h.host().add(f.newLink(name))
	if f.PF != "" && len(f.adminMAC) == 0 {
		f.vf.MAC = slices.Clone(f.mac)
	}
}

// unlink deletes a function's link from any namespace.
func (h *Host) unlink(addr pci.Addr) {
	for _, n := range h.namespaces {
		if l := n.of(addr); l != nil {
			delete(n.links, l.Index)
		}
	}
}

func (h *Host) linkOf(addr pci.Addr) *link {
	for _, n := range h.namespaces {
		if l := n.of(addr); l != nil {
			return l
		}
	}
	return nil
}

// Bind binds an unbound function. vfio-pci requires an IOMMU group.
func (h *Host) Bind(addr pci.Addr, driver string) error {
	var err error
	h.change(func() {
		f := h.mustFunction(addr)
		switch {
		case f.Driver != "":
			err = syscall.EBUSY
		case driver == vfio && f.IOMMUGroup == "":
			err = syscall.EINVAL
		default:
			f.Driver = driver
			h.probe(f)
		}
	})
	if err != nil {
		return fmt.Errorf("bind %s to %s: %w", addr, driver, err)
	}
	return nil
}

// Unbind removes a function's driver and link, and a PF's VFs.
func (h *Host) Unbind(addr pci.Addr) error {
	var err error
	h.change(func() {
		f := h.mustFunction(addr)
		if f.Driver == "" {
			err = fmt.Errorf("unbind %s: %w", addr, syscall.ENODEV)
			return
		}
		f.Driver = ""
		h.unlink(addr)
		h.removeVFs(addr)
	})
	return err
}

func (h *Host) removeVFs(pf pci.Addr) {
	for addr, f := range h.functions {
		if f.PF == pf {
			h.unlink(addr)
			delete(h.functions, addr)
		}
	}
}

func (h *Host) numVFs(pf *function) int {
	n := 0
	for _, f := range h.functions {
		if f.PF == pf.Addr {
			n++
		}
	}
	return n
}

// sysfsView returns a function as sysfs would show it.
func (h *Host) sysfsView(f *function) pci.Function {
	s := f.Function
	s.NumVFs = h.numVFs(f)
	s.Netdevs = nil
	if h.rdmaNamespace(f) != h.host() {
		s.RDMA = ""
	}
	if l := h.host().of(f.Addr); l != nil {
		s.Netdevs = []string{l.Name}
	}
	return s
}

// Functions fakes the kernel.Host method.
func (h *Host) Functions() ([]pci.Function, error) {
	h.mu.Lock()
	var all []pci.Function
	for _, f := range h.functions {
		all = append(all, h.sysfsView(f))
	}
	h.mu.Unlock()
	slices.SortFunc(all, byAddr)
	return all, h.call("Functions") // like the real scan, return the list even with an error
}

// Function fakes the kernel.Host method.
func (h *Host) Function(addr pci.Addr) (pci.Function, error) {
	if err := h.call("Function", string(addr)); err != nil {
		return pci.Function{}, err
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	f, ok := h.functions[addr]
	if !ok {
		return pci.Function{}, fmt.Errorf("read PCI function %s: %w", addr, fs.ErrNotExist)
	}
	return h.sysfsView(f), nil
}

// SetNumVFs fakes the kernel.Host method.
func (h *Host) SetNumVFs(pf pci.Addr, n int) error {
	if err := h.call("SetNumVFs", string(pf), fmt.Sprint(n)); err != nil {
		return err
	}
	defer h.notify()
	h.mu.Lock()
	defer h.mu.Unlock()
	if err := h.setNumVFs(pf, n); err != nil {
		return fmt.Errorf("set number of VFs of %s to %d: %w", pf, n, err)
	}
	return nil
}

func (h *Host) setNumVFs(addr pci.Addr, n int) error {
	pf, ok := h.functions[addr]
	switch {
	case !ok || pf.TotalVFs == 0:
		return fs.ErrNotExist
	case n < 0:
		return syscall.EINVAL
	case n > pf.TotalVFs:
		return syscall.ERANGE
	case n == h.numVFs(pf):
		return nil
	case pf.Driver == "":
		return fs.ErrNotExist
	case n == 0:
		h.removeVFs(addr)
		return nil
	case h.numVFs(pf) != 0:
		return syscall.EBUSY
	}

	for id := range n {
		vf := VFAddr(addr, id)
		f := &function{
			Addr:     vf,
			Class:    pf.Class,
			Vendor:   pf.Vendor,
			Device:   "0x10ca",
			Driver:   pf.Driver + "vf",
			PF:       addr,
			VFID:     id,
			NUMANode: pf.NUMANode,
			PCIeRoot: pf.PCIeRoot, name: fmt.Sprintf("%sv%d", pf.name, id), mac: macOf(vf),
		}
		if pf.IOMMUGroup != "" {
			f.IOMMUGroup = fmt.Sprintf("%s%d", pf.IOMMUGroup, id)
		}
		f.vf = kernel.VF{ID: id, Trust: new(false), Spoof: new(true)}
		h.functions[vf] = f
		h.probe(f)
	}
	return nil
}

// vf finds a VF. Its PF's link must be in the host namespace.
func (h *Host) vf(pf pci.Addr, id int) (*function, error) {
	if _, ok := h.functions[pf]; !ok {
		return nil, fs.ErrNotExist
	}
	if h.host().of(pf) == nil {
		return nil, kernel.ErrNoLink
	}
	for _, f := range h.functions {
		if f.PF == pf && f.VFID == id {
			return f, nil
		}
	}
	return nil, fs.ErrNotExist
}

// VF fakes the kernel.Host method.
func (h *Host) VF(pf pci.Addr, vf int) (kernel.VF, error) {
	if err := h.call("VF", string(pf), fmt.Sprint(vf)); err != nil {
		return kernel.VF{}, err
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	f, err := h.vf(pf, vf)
	if err != nil {
		return kernel.VF{}, fmt.Errorf("read VF %d of %s: %w", vf, pf, err)
	}
	return f.settings(), nil
}

// settings returns a copy of the VF's settings on the PF.
func (f *function) settings() kernel.VF {
	s := f.vf
	s.MAC = slices.Clone(s.MAC)
	s.Trust = new(*s.Trust)
	s.Spoof = new(*s.Spoof)
	return s
}

// VFs fakes the kernel.Host method.
func (h *Host) VFs(pf pci.Addr) (map[int]kernel.VF, error) {
	if err := h.call("VFs", string(pf)); err != nil {
		return nil, err
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	if _, err := h.vf(pf, 0); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("read the VFs of %s: %w", pf, err)
	}
	all := map[int]kernel.VF{}
	for _, f := range h.functions {
		if f.PF == pf {
			all[f.VFID] = f.settings()
		}
	}
	return all, nil
}

// SetVF fakes the kernel.Host method.
func (h *Host) SetVF(pf pci.Addr, vf int, change kernel.VFChange) error {
	if err := h.call("SetVF", string(pf), fmt.Sprint(vf)); err != nil {
		return err
	}
	defer h.notify()
	h.mu.Lock()
	defer h.mu.Unlock()
	f, err := h.vf(pf, vf)
	if err != nil {
		return fmt.Errorf("set VF %d of %s: %w", vf, pf, err)
	}
	if err := change.Validate(); err != nil {
		return fmt.Errorf("set VF %d of %s: %w", vf, pf, err)
	}
	if err := h.functions[pf].vlanError(change); err != nil {
		return fmt.Errorf("set VF %d of %s: %w", vf, pf, err)
	}

	f.vf = change.Apply(f.vf)
	if change.MAC != nil {
		f.vf.MAC = slices.Clone(change.MAC)
		f.adminMAC = nil
		if strings.Trim(change.MAC.String(), "0:") != "" {
			f.adminMAC = slices.Clone(change.MAC)
		}
	}
	return nil
}
