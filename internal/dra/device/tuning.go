// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package device

import (
	"github.com/weftnet/weft/internal/host/journal"
	"github.com/weftnet/weft/internal/host/kernel"
)

// Tuner is implemented by *kernel.Host.
type Tuner interface {
	Tuning(ns kernel.Namespace, index int) (kernel.Tuning, error)
	SetTuning(ns kernel.Namespace, index int, want kernel.Tuning) error
}

// Tuning is a host link's tuning before a claim. It names its boot, because the copy in a claim's
// status can outlive it.
type Tuning struct {
	kernel.Tuning

	Boot string `json:"boot"`
}

// SaveTuning reads a host link's tuning.
func SaveTuning(k Tuner, link kernel.Link) (*Tuning, error) {
	t, err := k.Tuning(kernel.Namespace{}, link.Index)
	return &Tuning{Tuning: t, Boot: journal.BootID()}, err
}

// Outdated reports whether t was saved before a reboot. t may be nil.
func (t *Tuning) Outdated() bool { return t != nil && t.Boot != journal.BootID() }

// Restore writes t to a host link, unless t is nil or outdated.
func (t *Tuning) Restore(k Tuner, link kernel.Link) error {
	if t == nil || t.Outdated() {
		return nil
	}
	return k.SetTuning(kernel.Namespace{}, link.Index, t.Tuning)
}
