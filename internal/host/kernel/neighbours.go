// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package kernel

import (
	"context"
	"net/netip"
)

// Announce is Netns.Announce in a namespace that is open only during the call.
func (h *Host) Announce(ns Namespace, name string) error {
	return inside(ns, func(n *Netns) error { return n.Announce(name) })
}

// QuickProbe is Netns.QuickProbe in a namespace that is open only during the call.
func (h *Host) QuickProbe(ctx context.Context, ns Namespace, name string, controls map[netip.Addr][]netip.Addr) (owners []Conflict, err error) {
	err = inside(ns, func(n *Netns) (err error) {
		owners, err = n.QuickProbe(ctx, name, controls)
		return err
	})
	return owners, err
}

// Probe is Netns.Probe in a namespace that is open only during the call.
func (h *Host) Probe(ctx context.Context, ns Namespace, name string, addrs []netip.Addr) (found []Conflict, err error) {
	err = inside(ns, func(n *Netns) error {
		found, err = n.Probe(ctx, name, addrs)
		return err
	})
	return found, err
}

// SetSilent is Netns.SetSilent in a namespace that is open only during the call.
func (h *Host) SetSilent(ns Namespace, name string, silent bool) error {
	return inside(ns, func(n *Netns) error { return n.SetSilent(name, silent) })
}
