// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package netdriver

import (
	"context"
	"slices"

	"k8s.io/apimachinery/pkg/types"

	"github.com/weftnet/weft/internal/cni/cnierr"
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
	if err := s.d.offer(ctx, types.UID(pod.UID)); err != nil {
		return nil, cnierr.New(cnierr.TryLater, "pod "+pod.Namespace+"/"+pod.Name, "", "claimed devices: %w", err)
	}
	return s.Source.Devices(ctx, pod)
}

// offer notes in the journal that a plugin may get the pod's claimed VFs.
func (d *Driver) offer(ctx context.Context, pod types.UID) error {
	for _, row := range d.store.OfPod(pod) {
		if row.Manager != device.SRIOV || row.Offered {
			continue
		}
		c := d.running()
		if c == nil {
			return errNotRecovered
		}
		if err := c.claims.Offer(ctx, row.ClaimUID); err != nil {
			return err
		}
	}
	return nil
}

// mayHavePlugin reports whether a NAD's plugin may have got a claimed VF. The journal lacks a plugin that Multus ran, so
// the pod's annotation counts too. In doubt it may.
func (d *Driver) mayHavePlugin(addr pci.Addr) bool {
	takesDevice := func(r validate.Request) bool {
		nad, known := d.cluster.NAD(r.Network.Namespace, r.Network.Name)
		return !known || nad.Annotations[facts.ResourceNameAnnotation] != ""
	}
	return slices.ContainsFunc(d.store.Allocations(), func(row device.Allocation) bool {
		if device.FunctionOf(row.PreparedDevice) != addr {
			return false
		}
		pod, known := d.cluster.PodByUID(string(row.PodUID))
		return row.Offered || !known || slices.ContainsFunc(validate.Requests(cached.PlanPod(pod), ""), takesDevice)
	})
}
