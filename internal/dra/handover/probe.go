// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package handover

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"time"

	"github.com/weftnet/weft/internal/cause"
	"github.com/weftnet/weft/internal/dra/device"
	"github.com/weftnet/weft/internal/host/kernel"
	"github.com/weftnet/weft/internal/ipam"
)

// takenError is the failure of a hand-over because other hosts have addresses that Weft picked for a device.
type takenError struct {
	error

	row       device.Allocation
	conflicts []ipam.Conflict
}

func (e takenError) Unwrap() error { return e.error }

// Attach moves a pod's prepared links into its sandbox and returns them. It is idempotent. If one link
// fails, all stay on the host. A link gets other addresses if a host answers for one that Weft picked.
func (h *Handover) Attach(ctx context.Context, s Sandbox) ([]AttachedLink, error) {
	var repicks ipam.Repicks
	for {
		given, err := h.attach(ctx, s)
		taken, isTaken := errors.AsType[takenError](err)
		if !isTaken || h.claims == nil || !repicks.Again(time.Now(), taken.conflicts) {
			return given, err
		}

		// attach has released the pod's lock, which Unprepare takes after the claim's.
		if errPick := h.claims.PickAgain(ctx, taken.row, taken.conflicts); errPick != nil {
			return nil, fmt.Errorf("%w; lease another address: %w", err, errPick)
		}
	}
}

// probe fails if another host has one of the addresses that the link is about to get, and that are to be checked.
func (h *Handover) probe(ctx context.Context, ns kernel.Namespace, link kernel.Link, row device.Allocation) error {
	var addrs []netip.Addr
	for _, p := range row.Addrs {
		if !slices.Contains(link.Addrs, p) {
			addrs = append(addrs, p.Addr())
		}
	}
	picked := maps.Clone(row.Picked)
	maps.DeleteFunc(picked, func(addr netip.Addr, _ []netip.Addr) bool { return !slices.Contains(addrs, addr) })

	switch {
	case row.Probe && len(addrs) > 0:
		return h.probeAll(ctx, ns, link.Name, addrs, row)
	case len(picked) > 0:
		return h.probePicked(ctx, ns, link.Name, picked, row)
	}
	return nil
}

// probeAll is the probe that a network asks for.
func (h *Handover) probeAll(ctx context.Context, ns kernel.Namespace, name string, addrs []netip.Addr, row device.Allocation) error {
	found, err := h.cfg.Kernel.Probe(ctx, ns, name, addrs)
	if len(found) > 0 {
		return conflictError(conflictsOf(found)[0], row)
	}
	if err != nil {
		h.cfg.Log.WarnContext(ctx, "cannot probe for a claimed interface's addresses; using them", "claim", row.Claim.String(), "error", err)
	}
	return nil
}

// probePicked is the default check. Nobody has asked for it, so it says nothing if the link cannot probe.
func (h *Handover) probePicked(ctx context.Context, ns kernel.Namespace, name string, picked ipam.Picks, row device.Allocation) error {
	found, _ := h.cfg.Kernel.QuickProbe(ctx, ns, name, picked)
	if len(found) == 0 {
		return nil
	}
	conflicts := conflictsOf(found)
	return takenError{conflictError(conflicts[0], row), row, conflicts}
}

func conflictsOf(found []kernel.Conflict) (conflicts []ipam.Conflict) {
	for _, c := range found {
		conflicts = append(conflicts, ipam.Conflict{Address: c.Addr, MAC: c.MAC.String()})
	}
	return conflicts
}

func conflictError(conflict ipam.Conflict, row device.Allocation) error {
	remedy := fmt.Sprintf(cause.RemedyForClaimed, row.Config.IPAMNetwork)
	return conflict.Mark(fmt.Errorf("%w; %s", conflict, remedy), remedy)
}
