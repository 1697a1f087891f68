// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package claim

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/weftnet/weft/internal/facts"
	"github.com/weftnet/weft/internal/host/journal"
)

// findOrphans marks records whose claim and pod are gone. The kubelet may never unprepare them.
func (c *Claims) findOrphans(ctx context.Context, known map[types.UID]bool, pods map[types.UID]*corev1.Pod) error {
	keys, err := c.records.Keys()
	if err != nil {
		return err
	}
	var errs []error
	for _, key := range keys {
		uid := types.UID(key)
		stored, err := c.records.Read(key)
		if known[uid] || err != nil {
			continue
		}
		state, err := decodeState(stored, c.cfg.Boot)
		if err != nil || state.phase == none {
			continue
		}
		gone, err := c.isOrphan(ctx, state, pods)
		if err != nil {
			errs = append(errs, err)
		}
		if gone {
			c.markPossibleOrphan(uid)
		}
	}
	return errors.Join(errs...)
}

// isOrphan reports whether the recorded pod has ended and the claim is deleted or no longer reserved
// for a pod on this node.
func (c *Claims) isOrphan(ctx context.Context, state claimState, pods map[types.UID]*corev1.Pod) (bool, error) {
	if pod := pods[podOf(state.body)]; pod != nil && !facts.Finished(pod.Status.Phase) {
		return false, nil
	}
	// The list of pods lacks a pod that was scheduled since it was read, so the claim's reservations are checked too.
	reserved, err := c.reservedFor(ctx, nameOf(state.body), types.UID(state.body.UID))
	if err != nil {
		return false, err
	}
	onNode := func(pod types.UID) bool { return pod == podOf(state.body) || pods[pod] != nil }
	return !slices.ContainsFunc(reserved, onNode), nil
}

// markPossibleOrphan schedules a claim for releaseOrphans.
func (c *Claims) markPossibleOrphan(uid types.UID) {
	c.mu.Lock()
	c.orphans[uid] = time.Now()
	c.mu.Unlock()
	c.remote.add("gone", orphanGrace, c.releaseOrphans)
}

// releaseOrphans unprepares the marked claims that are still orphaned, using one pod list for all of
// them. Claims of running pods are left to the kubelet.
func (c *Claims) releaseOrphans(ctx context.Context) error {
	due := c.dueOrphans(time.Now())
	if len(due) == 0 {
		return c.pendingOrphans()
	}
	limited, cancel := context.WithTimeout(ctx, listTimeout)
	defer cancel()
	_, pods, err := c.cfg.API.OfNode(limited)
	if pods == nil {
		return err
	}
	var errs []error
	for _, uid := range due {
		done, err := c.releaseOrphan(ctx, uid, pods)
		if err != nil {
			errs = append(errs, err)
		}
		if done {
			c.unmarkOrphan(uid)
		}
	}
	return errors.Join(append(errs, c.pendingOrphans())...)
}

// releaseOrphan unprepares a claim if it is orphaned, and reports whether the check is finished.
func (c *Claims) releaseOrphan(ctx context.Context, uid types.UID, pods map[types.UID]*corev1.Pod) (done bool, err error) {
	stored, err := c.records.Read(journal.Key(uid))
	if err != nil {
		return true, nil // released or unreadable
	}
	state, err := decodeState(stored, c.cfg.Boot)
	if err != nil || state.phase == none {
		return true, nil // unreadable
	}
	if pod := pods[podOf(state.body)]; pod != nil && !facts.Finished(pod.Status.Phase) && pod.DeletionTimestamp == nil {
		return true, nil
	}
	limited, cancel := context.WithTimeout(ctx, listTimeout)
	defer cancel()
	if gone, err := c.isOrphan(limited, state, pods); err != nil || !gone {
		return false, err
	}
	c.cfg.Log.InfoContext(ctx, "claim and its pod no longer exist; releasing its devices", "claim", nameOf(state.body).String(), "claim_uid", uid)
	_, err = c.unprepare(ctx, uid)
	return err == nil, err
}

// dueOrphans returns the claims that were marked at least orphanGrace ago.
func (c *Claims) dueOrphans(now time.Time) (all []types.UID) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for uid, since := range c.orphans {
		if now.Sub(since) >= orphanGrace {
			all = append(all, uid)
		}
	}
	return all
}

func (c *Claims) unmarkOrphan(uid types.UID) {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.orphans, uid)
}

// pendingOrphans returns an error while claims are marked, so that the queue runs the check again.
func (c *Claims) pendingOrphans() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.orphans) == 0 {
		return nil
	}
	return fmt.Errorf("%d prepared claims may belong to deleted pods and have not been released yet", len(c.orphans))
}
