// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package handover

import (
	"context"
	"errors"
	"io/fs"
	"time"

	"github.com/weftnet/weft/internal/dra/device"
	"github.com/weftnet/weft/internal/host/kernel"
	"github.com/weftnet/weft/internal/wake"
)

const (
	carrierPoll   = 100 * time.Millisecond
	migrationPoll = 250 * time.Millisecond
	// A switch port can start forwarding a moment after the link gets carrier.
	announcements, announcePause = 3, time.Second
)

// announce updates the neighbours' caches for a link's addresses. It runs in the background, because a
// NIC takes seconds to get carrier.
func (h *Handover) announce(ns kernel.Namespace, name string) {
	if h.cfg.NoAnnouncements {
		return
	}
	deadline := time.Now().Add(kernel.MaxForwardDelay)
	h.announcing.Go(func() {
		for sent := 0; sent < announcements; {
			pause := carrierPoll
			switch err := h.cfg.Kernel.Announce(ns, name); {
			case err == nil:
				sent++
				pause = announcePause
			case errors.Is(err, fs.ErrNotExist): // the sandbox has stopped
				return
			case !errors.Is(err, kernel.ErrNotForwarding) || time.Now().After(deadline):
				h.cfg.Log.Warn("cannot announce a claimed interface's addresses; neighbours may keep an old MAC for a minute",
					"netns", ns.Path, "interface", name, "error", err)
				return
			}
			if !wake.Pause(h.open, pause) {
				return
			}
		}
	})
}

// silence keeps a migration's target pod from answering for the VM until the VM has arrived.
func (h *Handover) silence(ctx context.Context, ns kernel.Namespace, name string, row device.Allocation) {
	if err := h.cfg.Kernel.SetSilent(ns, name, true); err != nil {
		h.cfg.Log.WarnContext(ctx, "cannot silence a claimed interface of a migration's target pod; it may interrupt the VM's connections",
			"claim", row.Claim.String(), "error", err)
	}
	h.unsilence(ns, name, string(row.PodUID))
}

// resumeSilence continues the wait of an earlier agent, unless that has ended the silence.
func (h *Handover) resumeSilence(ns kernel.Namespace, name, podUID string) {
	if silenced, err := h.cfg.Kernel.Silenced(ns, name); silenced || err != nil {
		h.unsilence(ns, name, podUID)
	}
}

// unsilence waits in the background for a VM to arrive in its pod. It then ends the link's silence, and
// announces the addresses.
func (h *Handover) unsilence(ns kernel.Namespace, name, podUID string) {
	h.announcing.Go(func() {
		stopped := false // the sandbox
		state := func() (migrating, known bool) {
			if stopped {
				return false, true
			}
			return h.cfg.Migrating(podUID)
		}
		renew := func() {
			err := h.cfg.Kernel.SetSilent(ns, name, true)
			stopped = errors.Is(err, fs.ErrNotExist)
		}
		if !kernel.AwaitArrival(h.open, migrationPoll, state, renew) {
			return
		}
		if err := h.cfg.Kernel.SetSilent(ns, name, false); err == nil { // otherwise the sandbox has stopped, or was never silent
			h.announce(ns, name)
		}
	})
}
