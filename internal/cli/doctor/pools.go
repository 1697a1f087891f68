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

// filledPools holds the pools that have a published device.
type filledPools map[nodePool]bool

// has reports whether a pool of a node's configuration has a published device.
func (f filledPools) has(c get.NodeConfig, pool string) bool {
	return f[nodePool{cmp.Or(c.Spec.DriverName, v2alpha1.DefaultDriverName), c.Node, pool}]
}

// readFilledPools reads the ResourceSlices that match a field selector, which may be empty. If it cannot, known is
// false and the report says why, unless the cluster has no such API.
func (r *Report) readFilledPools(ctx context.Context, api *rest.Client, fields string) (filled filledPools, known bool) {
	type slice struct {
		Spec struct {
			Driver, NodeName string
			Pool             struct{ Name string }
			Devices          []struct{}
		}
	}
	filled = filledPools{}
	err := rest.Visit(ctx, api, rest.Query{Resource: rest.ResourceSlices(), Fields: fields}, func(s slice) {
		// This reverses device.SlicePool, whose package would link Kubernetes' DRA types into the CLI. Cilium's
		// driver adds no prefix.
		pool := strings.TrimPrefix(s.Spec.Pool.Name, s.Spec.NodeName+"/")
		if len(s.Spec.Devices) > 0 {
			filled[nodePool{s.Spec.Driver, s.Spec.NodeName, pool}] = true
		}
	})
	if err != nil && !cluster.NotServed(err) {
		r.Skip("whether the network driver's pools have devices: %v", err)
	}
	return filled, err == nil
}

// emptyPoolRemedy returns the remedy for an empty pool of a configuration that has no known problem.
func emptyPoolRemedy(c get.NodeConfig) string {
	const checkFilter = "check the pool's filter, and that its device manager is enabled; on the node, weft get devices also lists unpublished devices"
	if c.Ready == "Unknown" {
		return "no agent has reported on the configuration, so check that the Helm value networkDriver.enabled is true; if it is, " + checkFilter
	}
	return checkFilter
}

// nodePools names a node's empty pools. They are no fault, because nodes that share a configuration may have
// different NICs.
func (r *Report) nodePools(ctx context.Context, api *rest.Client, c get.NodeConfig) {
	if len(c.Pools) == 0 {
		return
	}
	filled, known := r.readFilledPools(ctx, api, "spec.nodeName="+c.Node)
	empty := slices.DeleteFunc(slices.Clone(c.Pools), func(pool string) bool { return filled.has(c, pool) })
	if known && len(empty) > 0 {
		r.Add(ResultInfo, checks.Devices, "the node publishes no device of pool "+strings.Join(empty, " or "), emptyPoolRemedy(c))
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

	filled, known := d.readFilledPools(ctx, d.api, "")
	if !known {
		return
	}
	var empty []string
	for _, pool := range slices.Sorted(maps.Keys(configs)) {
		if !slices.ContainsFunc(configs[pool], func(c get.NodeConfig) bool { return filled.has(c, pool) }) {
			empty = append(empty, pool)
		}
	}
	if len(empty) > 0 {
		d.Add(ResultWarn, checks.Devices, "these pools have no device on any node: "+output.Some(empty), emptyPoolRemedy(configs[empty[0]][0]))
	}
}
