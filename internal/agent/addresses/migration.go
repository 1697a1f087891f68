// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package addresses

import (
	"context"
	"errors"
	"slices"

	"github.com/weftnet/weft/internal/ipam"
	"github.com/weftnet/weft/internal/ipam/lease"
)

// ReasonNotKept is the reason of the event on a migration's target pod that did not get the VM's address.
const ReasonNotKept = "VMAddressNotKept"

// checkTarget raises ReasonNotKept. Like every event it is best effort, so an API error is ignored.
func (m *Manager) checkTarget(ctx context.Context, pod lease.Reference, requests []ipam.Request, results []ipam.Result) {
	if !slices.ContainsFunc(requests, func(r ipam.Request) bool { return r.VM }) {
		return
	}
	p, ok := m.cluster.PodByUID(pod.UID)
	if !ok {
		p, _ = m.cluster.LivePod(ctx, pod.Namespace, pod.Name)
	}
	if p == nil || !p.MigrationTarget {
		return
	}
	if err := m.CheckTarget(ctx, pod, requests, results); errors.Is(err, lease.ErrNotKept) {
		m.warn(pod, ReasonNotKept, err)
	}
}
