// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package doctor

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/weftnet/weft/api/v2alpha1"
	"github.com/weftnet/weft/internal/cli/checks"
	"github.com/weftnet/weft/internal/cli/cluster"
	"github.com/weftnet/weft/internal/cli/get"
	"github.com/weftnet/weft/internal/cli/output"
	"github.com/weftnet/weft/internal/kube/rest"
)

// nodePool identifies a pool of one node.
type nodePool struct{ driver, node, pool string }

// poolOf identifies a pool of a node's configuration.
func poolOf(c get.NodeConfig, pool string) nodePool {
	return nodePool{cmp.Or(c.Spec.DriverName, v2alpha1.DefaultDriverName), c.Node, pool}
}

// publishedPools counts the devices of each pool that has a ResourceSlice. A running driver publishes one even for an
// empty pool.
type publishedPools map[nodePool]int

// filled reports whether a pool has a published device.
func (p publishedPools) filled(pool nodePool) bool { return p[pool] > 0 }

// remedy returns the remedy for empty pools whose configurations have no known problem. It does not rely on the
// configurations' conditions, because Cilium's CRD has none, and they stay after the driver is turned off.
func (p publishedPools) remedy(empty []nodePool) string {
	const checkFilter = "check the pool's filter, and that its device manager is enabled; on the node, weft get devices also lists unpublished devices"

	var withoutSlice []string
	for _, e := range empty {
		if _, hasSlice := p[e]; !hasSlice {
			withoutSlice = append(withoutSlice, "pool "+e.pool+" on node "+e.node)
		}
	}
	if len(withoutSlice) == 0 {
		return checkFilter
	}
	return "there is no ResourceSlice for " + output.Some(withoutSlice) + ", so check that the Helm value networkDriver.enabled is true; if it is, " + checkFilter
}

// readPublishedPools reads the ResourceSlices that match a field selector, which may be empty. If it cannot, known
// is false and the report says why, unless the cluster has no such API.
func (r *Report) readPublishedPools(ctx context.Context, api *rest.Client, fields string) (published publishedPools, known bool) {
	type slice struct {
		Spec struct {
			Driver, NodeName string
			Pool             struct {
				Name       string
				Generation int64
			}
			Devices []struct{}
		}
	}
	published = publishedPools{}
	newest := map[nodePool]int64{} // the scheduler ignores the slices of older generations
	err := rest.Visit(ctx, api, rest.Query{Resource: rest.ResourceSlices(), Fields: fields}, func(s slice) {
		// This reverses device.SlicePool, whose package would link Kubernetes' DRA types into the CLI. Cilium's
		// driver adds no prefix.
		pool := nodePool{s.Spec.Driver, s.Spec.NodeName, strings.TrimPrefix(s.Spec.Pool.Name, s.Spec.NodeName+"/")}

		switch generation := s.Spec.Pool.Generation; {
		case generation > newest[pool]:
			newest[pool] = generation
			published[pool] = len(s.Spec.Devices)
		case generation == newest[pool]:
			published[pool] += len(s.Spec.Devices)
		}
	})
	if err != nil && !cluster.NotServed(err) {
		r.Skip("whether the network driver's pools have devices: %v", err)
	}
	return published, err == nil
}

// nodePools names a node's empty pools. They are no fault, because nodes that share a configuration may have
// different NICs.
func (r *Report) nodePools(ctx context.Context, api *rest.Client, c get.NodeConfig) {
	if len(c.Pools) == 0 {
		return
	}
	published, known := r.readPublishedPools(ctx, api, "spec.nodeName="+c.Node)
	if !known {
		return
	}

	var names []string
	var empty []nodePool
	for _, name := range c.Pools {
		if pool := poolOf(c, name); !published.filled(pool) {
			names = append(names, name)
			empty = append(empty, pool)
		}
	}
	if len(empty) > 0 {
		r.Add(ResultInfo, checks.Devices, "the node publishes no device of pool "+strings.Join(names, " or "), published.remedy(empty))
	}
}

// checkEmptyPools warns about each pool that has no device on any node. It leaves a pool to the other checks if one of
// its nodes has a problem, because that node may have the devices.
func (d *ClusterDoctor) checkEmptyPools(ctx context.Context, objects []rest.Object) {
	pools := map[string][]nodePool{} // by name
	hasProblem := map[string]bool{}  // by node
	for _, o := range objects {
		c := get.ParseConfig(o)
		hasProblem[c.Node] = c.Problem != "" || !d.agents[c.Node].Ready() || d.agents[c.Node].Removing()
		for _, name := range c.Pools {
			pools[name] = append(pools[name], poolOf(c, name))
		}
	}
	onNodeWithProblem := func(pool nodePool) bool { return hasProblem[pool.node] }
	maps.DeleteFunc(pools, func(_ string, all []nodePool) bool { return slices.ContainsFunc(all, onNodeWithProblem) })
	if len(pools) == 0 {
		return
	}

	published, known := d.readPublishedPools(ctx, d.api, "")
	if !known {
		return
	}

	var names []string
	var empty []nodePool
	for _, name := range slices.Sorted(maps.Keys(pools)) {
		if !slices.ContainsFunc(pools[name], published.filled) {
			names = append(names, name)
			empty = append(empty, pools[name]...)
		}
	}
	if len(empty) > 0 {
		d.Add(ResultWarn, checks.Devices, "these pools have no device on any node: "+output.Some(names), published.remedy(empty))
	}
}
