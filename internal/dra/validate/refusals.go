// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package validate

import (
	"cmp"
	"slices"

	"github.com/weftnet/weft/api/v2alpha1"
	"github.com/weftnet/weft/internal/dra/permit"
	"github.com/weftnet/weft/internal/rule"
)

// checkRefusals warns about each request whose parameters Prepare would refuse in all of its pools. That is no
// fault, because an overlay may change a pool.
func (c *Cluster) checkRefusals(claim *Claim) (found []rule.Finding) {
	for _, p := range c.Previews(claim) {
		pools := p.Pools
		if c.PoolNames(p.Request) == nil {
			pools = c.Pools
		}
		accepts := func(pool v2alpha1.DevicePool) bool { return len(refusals(pool, p.Config)) == 0 }
		if !p.ClassKnown || len(pools) == 0 || slices.ContainsFunc(pools, accepts) {
			continue
		}
		for _, text := range refusals(pools[0], p.Config) {
			found = append(found, rule.RefusedClaimParameters.At(claim.Object(), claim.field("requests[%d]", p.Index), "request "+p.Name+": "+text))
		}
	}
	return found
}

// refusals returns Prepare's objections to parameters for any device of a pool. An unknown pool has no filter.
func refusals(pool v2alpha1.DevicePool, config v2alpha1.DeviceConfig) (texts []string) {
	if pool.Filter == nil {
		return nil
	}
	if err := checkDevices(pool, config); err != nil {
		return []string{err.Error()}
	}
	for _, r := range permit.InPool(pool, config) {
		texts = append(texts, r.Parameter+": "+r.Reason)
	}
	return texts
}

// checkDevices returns an error if no kind of device that a pool's filter admits takes the parameters.
func checkDevices(pool v2alpha1.DevicePool, config v2alpha1.DeviceConfig) (first error) {
	device := "a device of pool " + pool.Name
	if isVFIOPool(pool) {
		return permit.OnVFIO(device, v2alpha1.DriverVFIO, config)
	}
	for _, manager := range pool.Filter.DeviceManagers {
		var err error
		switch manager {
		case "dummy", "host-nic":
			err = permit.OnLink(device, config)
		case "rdma":
			err = permit.OnRDMA(config)
		}
		if err == nil {
			return nil
		}
		first = cmp.Or(first, err)
	}
	return first
}
