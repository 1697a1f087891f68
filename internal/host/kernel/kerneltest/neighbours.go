// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package kerneltest

import (
	"context"
	"net/netip"

	"github.com/weftnet/weft/internal/host/kernel"
)

// SetCarrier connects or disconnects a host link's cable. Links have carrier by default.
func (m *Machine) SetCarrier(name string, carrier bool) {
	m.change(func() { m.host().named(name).noCarrier = !carrier })
}

// Announce fakes the kernel.Machine method. It only counts the call.
func (m *Machine) Announce(ns kernel.Namespace, name string) error {
	return m.call("Announce", ns.Path, name)
}

// Probe fakes the kernel.Machine method. No other host answers.
func (m *Machine) Probe(_ context.Context, ns kernel.Namespace, name string, _ []netip.Addr) ([]kernel.Conflict, error) {
	return nil, m.call("Probe", ns.Path, name)
}
