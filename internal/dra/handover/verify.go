// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package handover

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"slices"

	"github.com/weftnet/weft/internal/dra/device"
	"github.com/weftnet/weft/internal/dra/record"
	"github.com/weftnet/weft/internal/host/journal"
	"github.com/weftnet/weft/internal/host/kernel"
	"github.com/weftnet/weft/internal/wake"
)

// finishedIn returns the record's body if it describes a completed hand-over to ns that is
// still in effect. It has no links if CNI plugins moved them all.
func finishedIn(s journal.State, ns kernel.Namespace) *record.Handover {
	body, err := bodyOf(s)
	if err != nil || body == nil || body.Namespace != ns {
		return nil
	}
	if moved, finished := outstanding(s, body); !finished || (len(moved) == 0 && len(body.Links) > 0) {
		return nil
	}
	return body
}

// verify returns the links of a pod that may be running.
func (h *Handover) verify(ctx context.Context, rec *journal.Record, body record.Handover, rows []device.Allocation) (given []AttachedLink, _ error) {
	var errs []error
	for _, row := range rows {
		link, presence := h.ensurePresent(ctx, rec, body, row)
		if presence.Err != nil {
			errs = append(errs, fmt.Errorf("%w: device %s of pool %s is no longer in sandbox %s: %w",
				ErrLinkLeft, row.DeviceName, row.Pool, body.SandboxID, presence.Err))
			continue
		}
		given = append(given, attachedLink(row, link))
	}
	return given, errors.Join(errs...)
}

// Verify looks for the links of all running pods, and moves in those that are back on the host. It
// omits pods without a finished hand-over, and fails until claim recovery has finished.
func (h *Handover) Verify(ctx context.Context) (map[device.Key]device.Presence, error) {
	if h.cfg.Recovered != nil && !wake.Closed(h.cfg.Recovered) {
		return nil, errors.New("prepared claims are still being recovered")
	}

	all := map[device.Key]device.Presence{}
	return all, h.each(func(key journal.Key, s journal.State, body record.Handover) error {
		if !h.running(s, body) {
			return nil
		}
		unlock, err := h.pods.lock(ctx, body.PodUID)
		if err != nil {
			return err
		}
		defer unlock()

		rows, notReady := h.recheckRows(body.PodUID, links)
		rec, _, err := h.openRecord(ctx, func() (*journal.Record, error) { return h.records.TryAcquire(key) })
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		} else if err != nil {
			return err
		}
		if current := finishedIn(rec.State(), body.Namespace); notReady == nil && current != nil && h.running(rec.State(), *current) {
			for _, row := range rows {
				link, presence := h.ensurePresent(ctx, rec, *current, row)
				presence.NoCarrier = link.Up && !link.Running
				all[row.Key()] = presence
			}
		}
		return rec.Close()
	})
}

// running reports whether a hand-over has finished and its sandbox has not begun to stop.
func (h *Handover) running(s journal.State, body record.Handover) bool {
	_, finished := outstanding(s, &body)
	stopping := slices.ContainsFunc(s.Phases, func(p journal.Phase) bool { return p.Phase == journal.Undoing || p.Phase == journal.Undone })
	return finished && !stopping && h.namespaceExists(body.Namespace)
}

// ensurePresent leaves a link in the sandbox as it is. One that is back on the host, as after a VF
// reset, is moved in again.
func (h *Handover) ensurePresent(ctx context.Context, rec *journal.Record, body record.Handover, row device.Allocation) (kernel.Link, device.Presence) {
	m := h.cfg.Managers[row.Manager]
	link, err := m.Link(body.Namespace, row.PreparedDevice, row.Saved)
	i := slices.IndexFunc(body.Links, func(l record.Link) bool { return l.Device == row.DeviceName && l.ShareID == row.ShareID })
	switch {
	case i < 0 && err != nil:
		return link, device.Presence{Err: fmt.Errorf("a network's CNI plugin had moved it in, so Weft cannot do that again; recreate the pod: %w", err)}
	case i >= 0 && err == nil && attempting(rec.State(), i): // an earlier return was interrupted
		err = h.finishMove(ctx, rec, body.Namespace, i, link, row)
		return link, device.Presence{Returned: err == nil, Err: err}
	case !errors.Is(err, kernel.ErrNoLink):
		return link, device.Presence{Err: err}
	}

	link, err = h.moveAgain(ctx, rec, body, i, row)
	return link, device.Presence{Returned: err == nil, Err: err}
}

// moveAgain moves link i, which is back on the host, into the sandbox.
func (h *Handover) moveAgain(ctx context.Context, rec *journal.Record, body record.Handover, i int, row device.Allocation) (kernel.Link, error) {
	link, err := h.cfg.Managers[row.Manager].Link(host(), row.PreparedDevice, row.Saved)
	if err != nil {
		return link, err
	}
	if err := checkUnused(row.Manager, link); err != nil {
		return link, err
	}

	if err := h.repair(ctx, []device.Allocation{row}); err != nil {
		return link, err
	}
	// A new VF can have another MAC than the one in the claim's status.
	if err := device.Restore(h.cfg.Kernel, link, body.Links[i].Home, h.cfg.Log); err != nil {
		return link, err
	}

	body.Links[i].Index = link.Index
	return h.move(ctx, rec, body, i, row)
}

// attempting reports whether a link's last move has not finished.
func attempting(s journal.State, i int) bool {
	for _, p := range slices.Backward(s.Phases) {
		if p.Item == i {
			return p.Phase == journal.Attempting
		}
	}
	return false
}

func (h *Handover) repair(ctx context.Context, rows []device.Allocation) error {
	if err := device.Repair(ctx, h.cfg.Managers, rows); err != nil || h.claims == nil {
		return err
	}
	return h.claims.RefreshCDI(rows)
}

// checkUnused protects a whole NIC that the host has started using since Prepare.
func checkUnused(manager device.ManagerType, link kernel.Link) error {
	if use := device.UsedOnHost(link); manager == device.HostNIC && use != "" {
		return errors.New("the host is using the NIC: " + use)
	}
	return nil
}
