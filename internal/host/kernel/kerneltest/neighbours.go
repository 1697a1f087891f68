// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package kerneltest

import (
	"context"
	"net/netip"

	"github.com/weftnet/weft/internal/host/kernel"
)

// SetCarrier connects or disconnects a host link's cable. Links have carrier by default.
func (h *Host) SetCarrier(name string, carrier bool) {
	h.change(func() { h.host().named(name).noCarrier = !carrier })
}

// Announce fakes the kernel.Host method. It only counts the call.
func (h *Host) Announce(ns kernel.Namespace, name string) error {
	return h.call("Announce", ns.Path, name)
}

// Probe fakes the kernel.Host method. No other host answers.
func (h *Host) Probe(_ context.Context, ns kernel.Namespace, name string, _ []netip.Addr) ([]kernel.Conflict, error) {
	return nil, h.call("Probe", ns.Path, name)
}

// QuickProbe fakes the kernel.Host method. No other host answers.
func (h *Host) QuickProbe(_ context.Context, ns kernel.Namespace, name string, _ map[netip.Addr][]netip.Addr) ([]kernel.Conflict, error) {
	return nil, h.call("QuickProbe", ns.Path, name)
}

// SetSilent fakes the kernel.Host method. It only counts the call.
func (h *Host) SetSilent(ns kernel.Namespace, name string, _ bool) error {
	return h.call("SetSilent", ns.Path, name)
}

// Silenced fakes the kernel.Host method. It reports every link as silenced.
func (h *Host) Silenced(ns kernel.Namespace, name string) (bool, error) {
	return true, h.call("Silenced", ns.Path, name)
}
