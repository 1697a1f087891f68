// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package addresses

import (
	"fmt"
	"net/netip"
	"slices"

	"github.com/weftnet/weft/internal/ipam"
	"github.com/weftnet/weft/internal/ipam/lease"
	"github.com/weftnet/weft/internal/operator/cache"
	"github.com/weftnet/weft/internal/operator/metrics"
)

// pools returns the usage of each pool in the NADs. It skips invalid NADs, which lint and pod events
// report, and whereabouts ranges without leases, which Weft may not be serving.
func pools(nads []*cache.NAD, leases []*lease.Lease) []metrics.Pool {
	leased := map[string][]netip.Addr{}
	for _, l := range leases {
		if addr, err := netip.ParseAddr(l.Spec.Address); err == nil {
			leased[l.Spec.Space] = append(leased[l.Spec.Space], addr)
		}
	}
	for _, addrs := range leased {
		slices.SortFunc(addrs, netip.Addr.Compare)
	}

	var all []metrics.Pool
	for _, nad := range nads {
		seen := map[netip.Prefix]int{}
		for _, c := range configs(nad) {
			for _, r := range c.Pools() {
				p := metrics.Pool{
					Network: nad.Namespace + "/" + nad.Name,
					Space:   c.Space,
					Range:   r.Subnet.String(),
					Size:    r.Usable.Size(),
					Used:    count(leased[c.Space], r.Usable),
				}
				seen[r.Subnet]++
				if seen[r.Subnet] > 1 { // labels must be unique
					p.Range += fmt.Sprintf(" (%d)", seen[r.Subnet])
				}
				if c.Type == ipam.Type || p.Used > 0 {
					all = append(all, p)
				}
			}
		}
	}
	return all
}

func configs(nad *cache.NAD) []*ipam.Config {
	all, err := ipam.ParseNetwork([]byte(nad.Config), nil)
	if err != nil {
		return nil
	}
	return all
}

// count returns how many of the sorted addresses are in usable.
func count(sorted []netip.Addr, usable ipam.Set) (n uint64) {
	for _, in := range usable {
		first, _ := slices.BinarySearchFunc(sorted, in.First, netip.Addr.Compare)
		end, found := slices.BinarySearchFunc(sorted, in.Last, netip.Addr.Compare)
		if found {
			end++
		}
		n += uint64(end - first)
	}
	return n
}
