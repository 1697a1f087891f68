// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package claim

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	resourceapi "k8s.io/api/resource/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/weftnet/weft/internal/dra/device"
	"github.com/weftnet/weft/internal/host/journal"
	"github.com/weftnet/weft/internal/kube/rest"
)

// writeStatus updates a prepared claim's status. A failure is reported and retried, and does not block
// the pod.
func (c *Claims) writeStatus(ctx context.Context, claim *resourceapi.ResourceClaim, state claimState) {
	limited, cancel := context.WithTimeout(ctx, statusTimeout)
	defer cancel()
	err := c.putEntries(limited, claim, state)
	if err == nil {
		return
	}
	name := nameOf(state.body)
	c.cfg.Log.Warn("cannot update claim status; retrying", "claim", name.String(), "claim_uid", state.body.UID, "error", err)
	message := "The devices are prepared, but updating the claim status failed and will be retried"
	if isForbidden(err) { // the hint goes first because events are truncated
		message += " (since Kubernetes 1.36 a driver needs the verbs associated-node:update and :patch on resourceclaims/driver, as in Weft's manifests)"
	}
	c.event(name, claim.UID, corev1.EventTypeWarning, "StatusNotWritten", message+": "+err.Error())
	c.writeLater(name, claim.UID, firstPause)
}

// isForbidden detects a 422 with a Forbidden cause for the driver's entries. A 403 can also come from admission, and
// names its own cause. Kubernetes 1.36 added the permission for the entries:
// https://github.com/kubernetes/kubernetes/issues/138149
func isForbidden(err error) bool {
	const entries = "status.devices"
	var status apierrors.APIStatus // not an error type, so errors.AsType does not apply
	if !apierrors.IsInvalid(err) || !errors.As(err, &status) || status.Status().Details == nil {
		return false
	}
	return slices.ContainsFunc(status.Status().Details.Causes, func(cause metav1.StatusCause) bool {
		return cause.Type == metav1.CauseTypeForbidden && strings.HasPrefix(cause.Field, entries)
	})
}

// putEntries adds the driver's entries to the status with at most one successful write.
func (c *Claims) putEntries(ctx context.Context, claim *resourceapi.ResourceClaim, state claimState) error {
	var entries []resourceapi.AllocatedDeviceStatus
	var errs []error
	for i, d := range state.body.Devices {
		e, err := entry(state.body.Driver, d, state.prepared[i], claim.Generation)
		if err != nil {
			errs = append(errs, err)
			continue
		}
		if fault := c.health.fault(claim.UID, device.Key{Pool: d.Pool, Name: d.Name, ShareID: d.ShareID}); fault != "" {
			ready := &e.Conditions[0]
			ready.Status = metav1.ConditionFalse
			ready.Reason = reasonUnhealthy
			ready.Message = fault
		}
		entries = append(entries, e)
	}

	if changed := merge(claim.DeepCopy(), entries); !changed {
		return errors.Join(errs...)
	}

	start := time.Now()
	err := c.cfg.API.WriteStatus(ctx, claim, func(fresh *resourceapi.ResourceClaim) bool {
		if fresh.UID != claim.UID || !sameDevices(state.body, fresh, state.body.Driver) {
			return false // it has been replaced or deallocated
		}
		return merge(fresh, entries)
	})
	c.cfg.Observe(Outcome{Call: "status", Devices: len(entries), Took: time.Since(start), Err: err})
	if apierrors.IsNotFound(err) {
		err = nil // the claim was deleted; Unprepare will follow
	}
	return errors.Join(append(errs, err)...)
}

func (c *Claims) writeLater(name types.NamespacedName, uid types.UID, after time.Duration) {
	c.remote.add(statusKey(uid), after, func(ctx context.Context) error { return c.writeAgain(ctx, name, uid) })
}

// writeAgain retries the status write of a claim that is still prepared. It needs no lock: each
// attempt rereads the record, and the API server rejects entries for unallocated devices.
func (c *Claims) writeAgain(ctx context.Context, name types.NamespacedName, uid types.UID) error {
	ctx, cancel := context.WithTimeout(ctx, rest.WriteTimeout)
	defer cancel()
	stored, err := c.records.Read(journal.Key(uid))
	if err != nil {
		return nil // without a record there is nothing to write
	}
	state, err := decodeState(stored, c.cfg.Boot)
	if err != nil || state.phase != ready {
		return nil // not prepared
	}
	if err := c.putCurrentEntries(ctx, name, uid, state); err != nil {
		err = fmt.Errorf("write the status of claim %s: %w", name, err)
		c.cfg.Log.DebugContext(ctx, "cannot update claim status; retrying", "claim", name.String(), "claim_uid", uid, "error", err)
		return err
	}
	return nil
}

// putCurrentEntries is putEntries for the claim's current version, if it still exists.
func (c *Claims) putCurrentEntries(ctx context.Context, name types.NamespacedName, uid types.UID, state claimState) error {
	claim, err := c.findClaim(ctx, name, uid)
	if err != nil || claim == nil {
		return err
	}
	return c.putEntries(ctx, claim, state)
}
