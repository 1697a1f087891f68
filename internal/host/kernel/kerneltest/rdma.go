// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package kerneltest

import (
	"cmp"
	"fmt"
	"io/fs"

	"github.com/weftnet/weft/internal/host/kernel"
)

// ExclusiveRDMA makes each RDMA device belong to one namespace.
func (m *Machine) ExclusiveRDMA() { m.change(func() { m.exclusiveRDMA = true }) }

// rdmaNamespace falls back to the host, where a destroyed namespace's devices go.
func (m *Machine) rdmaNamespace(f *function) *namespace {
	return cmp.Or(m.namespaces[f.rdmaIn], m.host())
}

// RDMA fakes the kernel.Machine method. Use ChangeFunction to give a function an RDMA device.
func (m *Machine) RDMA(addr kernel.PCIAddr) (kernel.RDMADevice, error) {
	visible, err := m.Function(addr)
	m.mu.Lock()
	defer m.mu.Unlock()
	f := m.functions[addr]
	if err != nil || f == nil || f.RDMA == "" {
		return kernel.RDMADevice{}, err
	}
	return kernel.RDMADevice{Name: visible.RDMA, Nodes: []string{fmt.Sprint("/dev/infiniband/uverbs", f.node()), "/dev/infiniband/rdma_cm"}}, nil
}

func (f *function) node() int { return *cmp.Or(f.uverbs, new(f.VFID+1)) }

// renumber gives a moved RDMA device the lowest free node, as Linux does.
func (m *Machine) renumber(moved *function) {
	taken := map[int]bool{}
	for _, f := range m.functions {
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

// MoveRDMA fakes the kernel.Machine method.
func (m *Machine) MoveRDMA(name string, from, to kernel.Namespace) error {
	if err := m.call("MoveRDMA", name, to.Path); err != nil {
		return err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, f := range m.functions {
		switch in := m.rdmaNamespace(f).path; {
		case f.RDMA != name:
		case !m.exclusiveRDMA || in == to.Path:
			return nil
		case in == from.Path:
			f.rdmaIn = to.Path
			m.renumber(f)
			return nil
		}
	}
	return fs.ErrNotExist
}
