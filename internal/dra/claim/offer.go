// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package claim

import (
	"context"
	"fmt"

	"k8s.io/apimachinery/pkg/types"

	"github.com/weftnet/weft/internal/dra/record"
	"github.com/weftnet/weft/internal/host/journal"
)

// Offer records that a NAD's plugin may get the devices of a prepared claim, and marks the claim's rows as Offered.
// Call it before the plugin runs. The mark lasts until the claim is released or passed on, or the node reboots. It needs
// no fsync, because a power loss also resets the devices.
func (c *Claims) Offer(ctx context.Context, uid types.UID) error {
	rec, state, err := c.acquire(ctx, uid)
	if err != nil {
		return err
	}
	defer rec.Close()
	if state.phase == none {
		return nil
	}

	if !state.offered {
		if err := record.AppendOnce(rec, offeredPhase()); err != nil {
			return fmt.Errorf("record that a plugin gets the devices of claim %s: %w", nameOf(state.body), err)
		}
	}
	for _, row := range c.cfg.Store.OfClaim(uid) {
		row.Offered = true
		c.cfg.Store.Put(row)
	}
	return nil
}

func offeredPhase() journal.Phase {
	return journal.Phase{Phase: record.Offered, Item: journal.WholeCall}
}
