// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package kerneltest

import (
	"cmp"
	"fmt"
	"io/fs"

	"github.com/weftnet/weft/internal/host/kernel"
	"github.com/weftnet/weft/internal/host/pci"
)

// ExclusiveRDMA makes each RDMA device belong to one namespace.
func (h *Host) ExclusiveRDMA() { h.change(func() { h.exclusiveRDMA = true }) }

// RDMAExclusive fakes the kernel.Host method.
func (h *Host) RDMAExclusive() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.exclusiveRDMA
}

// SetRDMADevices sets the result of RDMADevices, which does not follow the functions.
func (h *Host) SetRDMADevices(all ...pci.RDMAInfo) { h.change(func() { h.rdmaDevices = all }) }

// RDMADevices fakes the kernel.Host method.
func (h *Host) RDMADevices() ([]pci.RDMAInfo, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.rdmaDevices, nil
}

// rdmaNamespace falls back to the host, where a destroyed namespace's devices go.
func (h *Host) rdmaNamespace(f *function) *namespace {
	return cmp.Or(h.namespaces[f.rdmaIn], h.host())
}

// RDMA fakes the kernel.Host method. Use ChangeFunction to give a function an RDMA device.
func (h *Host) RDMA(addr pci.Addr) (pci.RDMADevice, error) {
	visible, err := h.Function(addr)
	h.mu.Lock()
	defer h.mu.Unlock()
	f := h.functions[addr]
	if err != nil || f == nil || f.RDMA == "" {
		return pci.RDMADevice{}, err
	}
	return pci.RDMADevice{Name: visible.RDMA, Nodes: []string{fmt.Sprint("/dev/infiniband/uverbs", f.node()), "/dev/infiniband/rdma_cm"}}, nil
}

func (f *function) node() int { return *cmp.Or(f.uverbs, new(f.VFID+1)) }

// renumber gives a moved RDMA device the lowest free node, as Linux does.
func (h *Host) renumber(moved *function) {
	taken := map[int]bool{}
	for _, f := range h.functions {
		if f != moved && f.RDMA != "" {
			taken[f.node()] = true
		}
	}
	n := 0
	for taken[n] {
		n++
	}
	moved.uverbs = &n
}

// MoveRDMA fakes the kernel.Host method.
func (h *Host) MoveRDMA(name string, from, to kernel.Namespace) error {
	if err := h.call("MoveRDMA", name, to.Path); err != nil {
		return err
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, f := range h.functions {
		switch in := h.rdmaNamespace(f).path; {
		case f.RDMA != name:
		case !h.exclusiveRDMA || in == to.Path:
			return nil
		case in == from.Path:
			f.rdmaIn = to.Path
			h.renumber(f)
			return nil
		}
	}
	return fs.ErrNotExist
}
