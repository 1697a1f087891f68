// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package claim

import (
	"context"
	"errors"
	"slices"

	"github.com/weftnet/weft/internal/dra/device"
	"github.com/weftnet/weft/internal/dra/record"
	"github.com/weftnet/weft/internal/ipam"
)

// PickAgain gives a prepared device new addresses, because other hosts use those that Weft picked for it. No link of
// the claim may be in a pod.
func (c *Claims) PickAgain(ctx context.Context, row device.Allocation, conflicts []ipam.Conflict) error {
	ctx, cancel := context.WithTimeout(ctx, setupTimeout)
	defer cancel()
	rec, state, err := c.acquire(ctx, row.ClaimUID)
	if err != nil {
		return err
	}
	defer rec.Close()

	i := slices.IndexFunc(state.body.Devices, func(d record.Device) bool { return d.Lease != nil && slices.Equal(d.Addressing.Addrs, row.Addrs) })
	if !state.inEffect() || i < 0 {
		return errors.New("the claim has changed")
	}

	// The record gives the addresses up first. After a crash, its unanswered request makes the setup run again.
	d := &state.body.Devices[i]
	d.Lease.Result = nil
	d.Addressing.Addrs = nil
	if err := writeIntent(rec.Extend, state.body, c.cfg.Boot); err != nil {
		return err
	}
	if err := c.cfg.IPAM.Leases.Decline(ctx, &d.Lease.Request, conflicts); err != nil {
		c.cfg.Log.WarnContext(ctx, "cannot reserve an address for the host that uses it", "claim", row.Claim.String(), "error", err)
	}

	if _, err := c.setUpAgain(ctx, rec, state); err != nil {
		c.notReady(state, err)
		return err
	}
	return nil
}

// awaitsAnswer reports whether a device's record has a request for addresses, but not its result.
func awaitsAnswer(d record.Device) bool { return d.Lease != nil && d.Lease.Result == nil }
