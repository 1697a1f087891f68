// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package claim

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/weftnet/weft/internal/host/kernel"
)

// An entry of an older Weft without a record means a repeated call, so its VF's VLAN is the administrator's.
func TestReleaseWithoutRecordClearsOnlyCiliumsVLAN(t *testing.T) {
	const entry = `"Manager":"sr-iov","Dev":{"Addr":"0000:03:10.0","KernelIfaceName":"ens1f0v0"},"Config":{"vlan":1001}`
	for name, tc := range map[string]struct {
		pool, data string
		wantVLAN   int
	}{
		"Cilium":                               {pool: "fast", data: `{` + entry + `}`, wantVLAN: 0},
		"Cilium with a pool named as the node": {pool: node, data: `{` + entry + `,"LogicalPool":"fast"}`, wantVLAN: 0},
		"an older Weft":                        {pool: node + "/fast", data: `{` + entry + `}`, wantVLAN: 1001},
	} {
		t.Run(name, func(t *testing.T) {
			tn := newTestNode(t, newHost(t))
			require.NoError(t, tn.kernel.SetVF(pf, 0, kernel.VFChange{VLAN: new(1001)}))
			claim := preparedByCilium("c1", "p1", tc.data, 0)
			claim.Status.Allocation.Devices.Results[0].Pool = tc.pool
			claim.Status.Devices[0].Pool = tc.pool
			tn.api.add(claim)
			tn.api.set(func() { clear(tn.api.pods) })

			require.NoError(t, tn.unprepare(t, claim))

			vf, err := tn.kernel.VF(pf, 0)
			require.NoError(t, err)
			assert.Equal(t, tc.wantVLAN, vf.VLAN)
		})
	}
}
