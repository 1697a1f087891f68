// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package handover

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net/netip"
	"slices"
	"time"

	"github.com/weftnet/weft/internal/dra/device"
	"github.com/weftnet/weft/internal/host/kernel"
	"github.com/weftnet/weft/internal/wake"
)

const (
	carrierPoll = 100 * time.Millisecond
	// A switch port can start forwarding a moment after the link gets carrier.
	announcements, announcePause = 3, time.Second
)

// announce updates the neighbours' caches for a link's addresses. It runs in the background, because a
// NIC takes seconds to get carrier.
func (h *Handover) announce(ns kernel.Namespace, name string) {
	deadline := time.Now().Add(kernel.MaxForwardDelay)
	h.announcing.Go(func() {
		for sent := 0; sent < announcements; {
			pause := carrierPoll
			switch err := h.cfg.Kernel.Announce(ns, name); {
			case err == nil:
				sent, pause = sent+1, announcePause
			case errors.Is(err, fs.ErrNotExist): // the sandbox has stopped
				return
			case !errors.Is(err, kernel.ErrNotForwarding) || time.Now().After(deadline):
				h.cfg.Log.Warn("cannot announce a claimed interface's addresses; neighbours may keep an old MAC for a minute", "netns", ns.Path, "interface", name, "error", err)
				return
			}
			if !wake.Pause(h.open, pause) {
				return
			}
		}
	})
}

// probe fails if the network asks for a probe and another host has one of the link's leased addresses.
func (h *Handover) probe(ctx context.Context, ns kernel.Namespace, link kernel.Link, row device.Allocation) error {
	var addrs []netip.Addr
	for _, p := range row.Addrs {
		if row.Probe && !slices.Contains(link.Addrs, p) {
			addrs = append(addrs, p.Addr())
		}
	}
	if len(addrs) == 0 {
		return nil
	}
	found, err := h.cfg.Kernel.Probe(ctx, ns, link.Name, addrs)
	if len(found) > 0 {
		return fmt.Errorf("address %s is in use by the host with MAC %s; exclude it from network %s and recreate the pod", found[0].Addr, found[0].MAC, row.Config.IPAMNetwork)
	}
	if err != nil {
		h.cfg.Log.WarnContext(ctx, "cannot probe for a claimed interface's addresses; using them", "claim", row.Claim.String(), "error", err)
	}
	return nil
}
