// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package handover

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/weftnet/weft/internal/dra/device"
	"github.com/weftnet/weft/internal/dra/record"
	"github.com/weftnet/weft/internal/host/journal"
	"github.com/weftnet/weft/internal/host/kernel"
)

// finishedIn returns the record's body if it describes a completed hand-over to ns that is
// still in effect. It has no links if CNI plugins moved them all.
func finishedIn(s journal.State, ns kernel.Namespace) *record.Handover {
	body, err := bodyOf(s)
	if err != nil || body == nil || body.Namespace != ns {
		return nil
	}
	if moved, finished := outstanding(s, body); !finished || len(moved) == 0 && len(body.Links) > 0 {
		return nil
	}
	return body
}

// verify returns the links of a pod that may be running. Links in the sandbox are left as
// they are. One that is back on the host, as after a VF reset, is moved in again.
func (h *Handover) verify(ctx context.Context, rec *journal.Record, body record.Handover, rows []device.Allocation) (given []AttachedLink, _ error) {
	last := map[int]journal.Op{}
	for _, p := range rec.State().Phases {
		last[p.Item] = p.Phase
	}
	var errs []error
	for _, row := range rows {
		link, err := h.cfg.Managers[row.Manager].Link(body.Namespace, row.PreparedDevice, row.Saved)
		i := slices.IndexFunc(body.Links, func(l record.Link) bool { return l.Device == row.DeviceName && l.ShareID == row.ShareID })
		switch {
		case i < 0: // moved by a CNI plugin
		case errors.Is(err, kernel.ErrNoLink):
			link, err = h.moveAgain(ctx, rec, body, i, row)
		case err == nil && last[i] == journal.Attempting: // moveAgain was interrupted
			err = h.finishMove(rec, body.Namespace, i, link, row)
		}
		if err != nil {
			errs = append(errs, fmt.Errorf("%w: device %s of pool %s is no longer in sandbox %s: %w", ErrLinkLeft, row.DeviceName, row.Pool, body.SandboxID, err))
			continue
		}
		given = append(given, attachedLink(row, link))
	}
	return given, errors.Join(errs...)
}

func (h *Handover) moveAgain(ctx context.Context, rec *journal.Record, body record.Handover, i int, row device.Allocation) (kernel.Link, error) {
	link, err := h.cfg.Managers[row.Manager].Link(host(), row.PreparedDevice, row.Saved)
	if err = cmp.Or(err, checkUnused(row.Manager, link)); err != nil {
		return link, err
	}
	if err := h.repair(ctx, []device.Allocation{row}); err != nil {
		return link, err
	}
	body.Links[i].Index = link.Index
	return h.move(ctx, rec, body, i, row)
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
