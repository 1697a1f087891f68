// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package kerneltest

import (
	"strconv"

	"github.com/weftnet/weft/internal/host/kernel"
)

// Tuning fakes the kernel.Host method.
func (h *Host) Tuning(ns kernel.Namespace, index int) (kernel.Tuning, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if n, err := h.namespace(ns); err == nil && n.links[index] != nil {
		return n.links[index].tuning, nil
	}
	return kernel.Tuning{}, kernel.ErrNoLink
}

// SetTuning fakes the kernel.Host method.
func (h *Host) SetTuning(ns kernel.Namespace, index int, want kernel.Tuning) error {
	if err := h.call("SetTuning", ns.Path, strconv.Itoa(index)); err != nil {
		return err
	}
	return h.with(ns, index, func(_ *namespace, l *link) error {
		l.tuning = want
		return nil
	})
}

// AddPodUpper puts a link in another namespace on top of a host link.
func (h *Host) AddPodUpper(lower, description string) {
	h.change(func() { h.host().named(lower).podUpper = description })
}

// HostLinks fakes the kernel.Host method.
func (h *Host) HostLinks() ([]kernel.Link, error) {
	all, err := h.Links(kernel.Namespace{})
	h.mu.Lock()
	defer h.mu.Unlock()
	for i, l := range all {
		if now := h.host().links[l.Index]; now != nil && now.podUpper != "" {
			all[i].Uppers = append(l.Uppers, now.podUpper)
		}
	}
	return all, err
}
