// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package kerneltest

import (
	"strconv"

	"github.com/weftnet/weft/internal/host/kernel"
)

// Tuning fakes the kernel.Machine method.
func (m *Machine) Tuning(ns kernel.Namespace, index int) (kernel.Tuning, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if n, err := m.namespace(ns); err == nil && n.links[index] != nil {
		return n.links[index].tuning, nil
	}
	return kernel.Tuning{}, kernel.ErrNoLink
}

// SetTuning fakes the kernel.Machine method.
func (m *Machine) SetTuning(ns kernel.Namespace, index int, want kernel.Tuning) error {
	if err := m.call("SetTuning", ns.Path, strconv.Itoa(index)); err != nil {
		return err
	}
	return m.with(ns, index, func(_ *namespace, l *link) error {
		l.tuning = want
		return nil
	})
}

// AddPodUpper puts a link in another namespace on top of a host link.
func (m *Machine) AddPodUpper(lower, description string) {
	m.change(func() { m.host().named(lower).podUpper = description })
}

// HostLinks fakes the kernel.Machine method.
func (m *Machine) HostLinks() ([]kernel.Link, error) {
	all, err := m.Links(kernel.Namespace{})
	m.mu.Lock()
	defer m.mu.Unlock()
	for i, l := range all {
		if now := m.host().links[l.Index]; now != nil && now.podUpper != "" {
			all[i].Uppers = append(l.Uppers, now.podUpper)
		}
	}
	return all, err
}
