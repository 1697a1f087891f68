// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package netdriver

import (
	"context"
	"slices"

	"k8s.io/apimachinery/pkg/types"

	"github.com/weftnet/weft/internal/cni/plan"
	"github.com/weftnet/weft/internal/cni/planner/cached"
	"github.com/weftnet/weft/internal/cni/validate"
	"github.com/weftnet/weft/internal/dra/device"
	"github.com/weftnet/weft/internal/facts"
	"github.com/weftnet/weft/internal/host/pci"
)

// Devices implements planner.Source. The planner asks only for a NAD that takes a device, so the NAD's plugin may get
// any of the pod's claimed ones.
func (s Source) Devices(ctx context.Context, pod *plan.Pod) (map[string][]string, error) {
	s.d.mu.Lock()
	for _, row := range s.d.store.OfPod(types.UID(pod.UID)) {
		s.d.offered[device.FunctionOf(row.PreparedDevice)] = row.ClaimUID
	}
	s.d.mu.Unlock()
	return s.Source.Devices(ctx, pod)
}

// mayHavePlugin reports whether a NAD's plugin may have got a claimed VF. The pod's annotation shows that after a restart
// of the agent, but the pod's owner can edit it. In doubt it may.
func (d *Driver) mayHavePlugin(addr pci.Addr) bool {
	d.mu.Lock()
	offeredBy := d.offered[addr]
	d.mu.Unlock()

	takesDevice := func(r validate.Request) bool {
		nad, known := d.cluster.NAD(r.Network.Namespace, r.Network.Name)
		return !known || nad.Annotations[facts.ResourceNameAnnotation] != ""
	}
	return slices.ContainsFunc(d.store.Allocations(), func(row device.Allocation) bool {
		if device.FunctionOf(row.PreparedDevice) != addr {
			return false
		}
		pod, known := d.cluster.PodByUID(string(row.PodUID))
		return row.ClaimUID == offeredBy || !known || slices.ContainsFunc(validate.Requests(cached.PlanPod(pod), ""), takesDevice)
	})
}
