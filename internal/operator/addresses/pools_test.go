// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package addresses

import (
	"net/netip"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/weftnet/weft/internal/ipam/lease"
	"github.com/weftnet/weft/internal/operator/cache"
	"github.com/weftnet/weft/internal/operator/metrics"
)

func TestPools(t *testing.T) {
	nad := func(name, ipam string) *cache.NAD {
		config := `{"cniVersion":"1.0.0","name":"n","type":"macvlan","ipam":{` + ipam + `}}`
		return &cache.NAD{Namespace: "ns", Name: name, Config: config}
	}
	leases := []*lease.Lease{lease.Object("blue", "", netip.MustParseAddr("10.0.0.2"))}
	for _, addr := range []string{"10.0.0.6", "fd00::1", "10.0.0.3", "10.0.0.1"} {
		leases = append(leases, lease.Object("", "", netip.MustParseAddr(addr)))
	}

	got := pools([]*cache.NAD{
		nad("dual", `"type":"weft-ipam","range":"10.0.0.0/29","exclude":["10.0.0.3/32"],"ipRanges":[{"range":"fd00::/120"}]`),
		nad("split", `"type":"weft-ipam","ipRanges":[{"range":"10.0.0.1-10.0.0.3/24"},{"range":"10.0.0.8-10.0.0.9/24"}]`),
		nad("zones", `"type":"weft-ipam","ranges":[[{"nodes":{"z":"a"},"use":{"range":"10.0.0.3-10.0.0.3/24"}},
			{"nodes":{"z":"b"},"use":{"range":"10.0.1.0/24"}}]]`),
		nad("taken-over", `"type":"whereabouts","range":"10.0.0.0/29","network_name":"blue"`),
		nad("not-taken-over", `"type":"whereabouts","range":"10.1.0.0/29"`),
		nad("invalid", `"type":"weft-ipam","range":"10.0.0.0/33"`),
		nad("other", `"type":"host-local"`),
	}, leases)

	want := []metrics.Pool{
		{Network: "ns/dual", Range: "10.0.0.0/29", Size: 5, Used: 2},
		{Network: "ns/dual", Range: "fd00::/120", Size: 254, Used: 1},
		{Network: "ns/split", Range: "10.0.0.0/24", Size: 3, Used: 2},
		{Network: "ns/split", Range: "10.0.0.0/24 (2)", Size: 2},
		{Network: "ns/zones", Range: "10.0.0.0/24", Size: 1, Used: 1},
		{Network: "ns/zones", Range: "10.0.1.0/24", Size: 254},
		{Network: "ns/taken-over", Space: "blue", Range: "10.0.0.0/29", Size: 6, Used: 1},
	}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("pools (-want +got):\n%s", diff)
	}
}
