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

// filled reports whether a pool of a node's configuration has a published device.
func (p publishedPools) filled(c get.NodeConfig, pool string) bool { return p[poolOf(c, pool)] > 0 }

// remedy returns the remedy for an empty pool of a configuration that has no known problem. It does not rely on the
// configuration's conditions, because Cilium's CRD has none, and they stay after the driver is turned off.
func (p publishedPools) remedy(c get.NodeConfig, pool string) string {
	const checkFilter = "check the pool's filter, and that its device manager is enabled; on the node, weft get devices also lists unpublished devices"
	if _, hasSlice := p[poolOf(c, pool)]; hasSlice {
		return checkFilter
	}
	return "node " + c.Node + " has no ResourceSlice for pool " + pool + ", so check that the Helm value networkDriver.enabled is true; if it is, " + checkFilter
}

// readPublishedPools reads the ResourceSlices that match a field selector, which may be empty. If it cannot, known
// is false and the report says why, unless the cluster has no such API.
func (r *Report) readPublishedPools(ctx context.Context, api *rest.Client, fields string) (published publishedPools, known bool) {
	type slice struct {
		Spec struct {
			Driver, NodeName string
			Pool             struct{ Name string }
			Devices          []struct{}
		}
	}
	published = publishedPools{}
	err := rest.Visit(ctx, api, rest.Query{Resource: rest.ResourceSlices(), Fields: fields}, func(s slice) {
		// This reverses device.SlicePool, whose package would link Kubernetes' DRA types into the CLI. Cilium's
		// driver adds no prefix.
		pool := strings.TrimPrefix(s.Spec.Pool.Name, s.Spec.NodeName+"/")
		published[nodePool{s.Spec.Driver, s.Spec.NodeName, pool}] += len(s.Spec.Devices)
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
	empty := slices.DeleteFunc(slices.Clone(c.Pools), func(pool string) bool { return published.filled(c, pool) })
	if known && len(empty) > 0 {
		r.Add(ResultInfo, checks.Devices, "the node publishes no device of pool "+strings.Join(empty, " or "), published.remedy(c, empty[0]))
	}
}

// checkEmptyPools warns about each pool that has no device on any node. It leaves a pool to the other checks if one of
// its nodes has a problem, because that node may have the devices.
func (d *ClusterDoctor) checkEmptyPools(ctx context.Context, objects []rest.Object) {
	configs := map[string][]get.NodeConfig{} // by pool
	for _, o := range objects {
		c := get.ParseConfig(o)
		for _, pool := range c.Pools {
			configs[pool] = append(configs[pool], c)
		}
	}
	hasProblem := func(c get.NodeConfig) bool {
		return c.Problem != "" || !d.agents[c.Node].Ready() || d.agents[c.Node].Removing()
	}
	maps.DeleteFunc(configs, func(_ string, all []get.NodeConfig) bool { return slices.ContainsFunc(all, hasProblem) })
	if len(configs) == 0 {
		return
	}

	published, known := d.readPublishedPools(ctx, d.api, "")
	if !known {
		return
	}
	var empty []string
	for _, pool := range slices.Sorted(maps.Keys(configs)) {
		if !slices.ContainsFunc(configs[pool], func(c get.NodeConfig) bool { return published.filled(c, pool) }) {
			empty = append(empty, pool)
		}
	}
	if len(empty) > 0 {
		d.Add(ResultWarn, checks.Devices, "these pools have no device on any node: "+output.Some(empty), published.remedy(configs[empty[0]][0], empty[0]))
	}
}
