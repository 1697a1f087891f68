// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package claim

import (
	"context"
	"fmt"
	"slices"

	"k8s.io/apimachinery/pkg/types"

	"github.com/weftnet/weft/internal/host/journal"
)

func passKey(uid types.UID) string { return "pass on " + string(uid) }

// PassOn asynchronously transfers a shared claim from a pod that has ended to another pod. The kubelet calls
// neither Unprepare nor Prepare while any of the claim's pods remains. See its manager:
// https://github.com/kubernetes/kubernetes/blob/001332b04220/pkg/kubelet/cm/dra/manager.go
func (c *Claims) PassOn(name types.NamespacedName, uid, from, to types.UID) {
	c.remote.add(passKey(uid), 0, func(ctx context.Context) error {
		ctx, cancel := context.WithTimeout(ctx, setupTimeout)
		defer cancel()
		err := c.passOnIfReserved(ctx, name, uid, from, to)
		if err != nil {
			c.cfg.Log.WarnContext(ctx, "cannot transfer shared claim to the next pod; retrying",
				"claim", name.String(), "claim_uid", uid, "pod_uid", to, "error", err)
		}
		return err
	})
}

// passOnIfReserved confirms the transfer with the API server, and then calls passOn.
func (c *Claims) passOnIfReserved(ctx context.Context, name types.NamespacedName, uid, from, to types.UID) error {
	pods, err := c.reservedFor(ctx, name, uid)
	if err != nil {
		return err
	}
	if !slices.Contains(pods, to) {
		return nil // the new pod has ended too
	}
	if slices.Contains(pods, from) { // the caller's pod cache was wrong
		return fmt.Errorf("claim is still reserved for pod UID %s", from)
	}
	return c.passOn(ctx, uid, from, to, pods...)
}

// passOn also takes over an unfinished transfer to a pod that is no longer among the consumers.
func (c *Claims) passOn(ctx context.Context, uid, from, to types.UID, consumers ...types.UID) error {
	rec, state, err := c.acquire(ctx, uid)
	if err != nil {
		return err
	}
	defer rec.Close()
	pod := podOf(state.body)
	resuming := state.repeatingSetup() && pod == to
	if !resuming {
		withPreviousPod := state.inEffect() && pod == from
		abandoned := state.repeatingSetup() && state.sameBoot && !slices.Contains(consumers, pod)
		if !withPreviousPod && !abandoned {
			return nil
		}
		if err := c.beginTransfer(ctx, rec, &state, from, to); err != nil {
			return err
		}
		c.tokensChanged(uid)
	}
	_, err = c.setUpAgain(ctx, rec, state)
	return err
}

// beginTransfer takes the devices from the previous pod, and writes the intent for the next.
func (c *Claims) beginTransfer(ctx context.Context, rec *journal.Record, state *claimState, from, to types.UID) error {
	c.markReleasing(state.body) // blocks hand-overs to the previous pod
	// The links must leave the previous pod first, because writing the new intent releases their addresses.
	if err := c.returnLinks(ctx, state.body, from); err != nil {
		return err
	}
	if err := c.reset(ctx, *state); err != nil {
		return err
	}
	clear(state.touched)
	state.body.PodUIDs = []string{string(to)}
	state.body.Kept = true
	dropAddresses(&state.body) // a lease names its pod
	return begin(rec, state.body, c.cfg.Boot)
}

// reset discards the previous pod's changes to a claim's devices. It needs no journal entry:
// until the new intent is written, the next pod's sandbox triggers the transfer again.
func (c *Claims) reset(ctx context.Context, state claimState) error {
	for _, d := range remaining(state).body.Devices {
		m, dev, err := c.restore(d, d.Dev)
		if err != nil {
			return fmt.Errorf("reset device %s: %w", d.Name, err)
		}
		if err := m.Free(ctx, dev, d.Config, d.Saved); err != nil {
			return fmt.Errorf("reset device %s: %w", d.Name, err)
		}
	}
	return nil
}

// reservedFor returns a claim's consumers, or none if the claim was deleted.
func (c *Claims) reservedFor(ctx context.Context, name types.NamespacedName, uid types.UID) (pods []types.UID, err error) {
	claim, err := c.findClaim(ctx, name, uid)
	if err != nil {
		return nil, fmt.Errorf("check consumers of claim %s: %w", name, err)
	}
	if claim == nil {
		return nil, nil
	}
	for _, ref := range claim.Status.ReservedFor {
		pods = append(pods, ref.UID)
	}
	return pods, nil
}
