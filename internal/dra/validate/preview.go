// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package validate

import (
	"slices"

	"github.com/weftnet/weft/api/v2alpha1"
)

// Preview is what the objects reveal about a request or subrequest before it is allocated.
type Preview struct {
	Request

	Index      int // as in Device
	ClassKnown bool
	// Own is set if the request is known to be for the network driver. Only then are the other fields set.
	Own bool
	// Pools are those that the selectors ask for. One that no configuration defines has no Filter.
	Pools []v2alpha1.DevicePool
	// Config has the merged parameters, and ClassConfig those of the class alone. Invalid ones set Invalid instead.
	Config, ClassConfig v2alpha1.DeviceConfig
	Invalid             bool
	// VFIO is set if the claim binds its devices to vfio-pci, or selects only devices that are.
	VFIO bool
}

// Previews describes every request and subrequest of a claim.
func (c *Cluster) Previews(claim *Claim) (all []Preview) {
	configured := map[string]bool{}
	for _, d := range c.Devices(claim) {
		configured[d.Request] = configured[d.Request] || d.Certain
	}
	for i, request := range claim.Requests {
		for _, r := range request.alternatives() {
			p := Preview{Request: r, Index: i}
			_, p.ClassKnown = c.Classes[r.DeviceClassName]
			for _, driver := range c.driversFor(r) {
				fromClass, fromClaim, certain := c.entries(claim, r, driver)
				if certain || mentions(r.Selectors, driver) || (configured[r.Name] && len(fromClaim) > 0) {
					c.complete(&p, fromClass, fromClaim)
					break
				}
			}
			all = append(all, p)
		}
	}
	return all
}

// complete fills in the preview of a request for the network driver.
func (c *Cluster) complete(p *Preview, fromClass, fromClaim [][]byte) {
	p.Own = true
	selected := c.selection(p.Request)
	p.Pools = c.pools(selected)
	for _, name := range selected.pools {
		if name != "" && !slices.ContainsFunc(p.Pools, func(pool v2alpha1.DevicePool) bool { return pool.Name == name }) {
			p.Pools = append(p.Pools, v2alpha1.DevicePool{Name: name})
		}
	}
	if p.AdminAccess { // Prepare applies no parameters
		return
	}
	config, err := v2alpha1.Merge(slices.Concat(fromClass, fromClaim))
	if err != nil {
		p.Invalid = true
		return
	}
	p.Config = config
	p.ClassConfig, _ = v2alpha1.Merge(fromClass) // these entries were just accepted
	p.VFIO = config.Driver == v2alpha1.DriverVFIO || selected.vfio || slices.ContainsFunc(p.Pools, isVFIOPool)
}

func isVFIOPool(p v2alpha1.DevicePool) bool {
	return p.Filter != nil && slices.Equal(p.Filter.Drivers, []string{v2alpha1.DriverVFIO})
}
