// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package claim

import (
	"context"
	"errors"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"
	resourceapi "k8s.io/api/resource/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/dynamic-resource-allocation/kubeletplugin"
)

// Plugin serves the kubelet for one driver name. All names share one journal, so a claim can be
// unprepared after the driver is renamed.
type Plugin struct {
	claims *Claims
	driver string
}

// Plugin returns the kubelet plugin for a driver name.
func (c *Claims) Plugin(driver string) kubeletplugin.DRAPlugin {
	c.scheduleFirstSync(driver, 0)
	return &Plugin{claims: c, driver: driver}
}

// PrepareResourceClaims prepares the claims concurrently, so that a slow or failing claim does not
// affect the others.
func (p *Plugin) PrepareResourceClaims(
	ctx context.Context, claims []*resourceapi.ResourceClaim,
) (map[types.UID]kubeletplugin.PrepareResult, error) {
	results := make(map[types.UID]kubeletplugin.PrepareResult, len(claims))
	var mu sync.Mutex
	var all sync.WaitGroup
	for _, claim := range claims {
		all.Go(func() {
			start := time.Now()
			devices, err := p.claims.prepare(ctx, claim, p.driver)
			p.claims.cfg.Observe(Outcome{Call: "prepare", Devices: len(devices), Took: time.Since(start), Err: err})
			if err = truncate(err); err != nil {
				p.claims.reportFailure(claim, err)
			}
			mu.Lock()
			defer mu.Unlock()
			results[claim.UID] = kubeletplugin.PrepareResult{Err: err, Devices: devices}
		})
	}
	all.Wait()
	return results, nil
}

// reportFailure logs a Prepare error and emits it on the claim and its pods.
func (c *Claims) reportFailure(claim *resourceapi.ResourceClaim, err error) {
	name := types.NamespacedName{Namespace: claim.Namespace, Name: claim.Name}
	c.cfg.Log.Warn("cannot prepare claim", "claim", name.String(), "claim_uid", claim.UID, "error", err)
	c.eventWithPods(claim, corev1.EventTypeWarning, "PrepareFailed", err.Error())
}

// eventWithPods emits an event on a claim and on its pods.
func (c *Claims) eventWithPods(claim *resourceapi.ResourceClaim, typ, reason, message string) {
	c.event(types.NamespacedName{Namespace: claim.Namespace, Name: claim.Name}, claim.UID, typ, reason, message)
	for _, pod := range claim.Status.ReservedFor {
		if pod.APIGroup == "" && pod.Resource == "pods" {
			c.cfg.Events.Event(corev1.ObjectReference{
				APIVersion: "v1",
				Kind:       "Pod",
				Namespace:  claim.Namespace,
				Name:       pod.Name,
				UID:        pod.UID,
			}, typ, reason, message)
		}
	}
}

// UnprepareResourceClaims releases the claims concurrently.
func (p *Plugin) UnprepareResourceClaims(ctx context.Context, claims []kubeletplugin.NamespacedObject) (map[types.UID]error, error) {
	results := make(map[types.UID]error, len(claims))
	var mu sync.Mutex
	var all sync.WaitGroup
	for _, claim := range claims {
		all.Go(func() {
			start := time.Now()
			p.claims.adoptForRelease(ctx, claim.NamespacedName, claim.UID, p.driver)
			n, err := p.claims.unprepare(ctx, claim.UID)
			p.claims.cfg.Observe(Outcome{Call: "unprepare", Devices: n, Took: time.Since(start), Err: err})
			if err = truncate(err); err != nil {
				p.claims.cfg.Log.Warn("cannot unprepare claim", "claim", claim.String(), "claim_uid", claim.UID, "error", err)
				p.claims.event(claim.NamespacedName, claim.UID, corev1.EventTypeWarning, "UnprepareFailed", err.Error())
			}
			mu.Lock()
			defer mu.Unlock()
			results[claim.UID] = err
		})
	}
	all.Wait()
	return results, nil
}

// HandleError logs the helper's background errors. None is fatal, because slices are validated before
// they are published.
func (p *Plugin) HandleError(ctx context.Context, err error, msg string) {
	if errors.Is(err, kubeletplugin.ErrRecoverable) {
		p.claims.cfg.Log.WarnContext(ctx, "kubelet plugin operation failed; retrying", "about", msg, "error", err)
		return
	}
	p.claims.cfg.Log.ErrorContext(ctx, "kubelet plugin operation failed", "about", msg, "error", err)
}
