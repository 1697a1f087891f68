// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package claim

import (
	"os"
	"testing"

	resourceapi "k8s.io/api/resource/v1"
)

// Release 0.4.0 wrote these samples for one claim of an RDMA device, and for two that share it. Never
// regenerate them.
func TestRecoverRDMAClaimsFromVersion1(t *testing.T) {
	for sample, count := range map[string]int{"rdma": 1, "rdma-shared": 2} {
		t.Run(sample, func(t *testing.T) {
			tn := newRDMANode(t)
			var claims []*resourceapi.ResourceClaim
			for n := range count {
				claims = append(claims, tn.claimOf(n+1, hcaName, count > 1))
			}
			tn.dir = t.TempDir()
			must(t, os.CopyFS(tn.dir, os.DirFS("testdata/workloads/v1/"+sample)))
			tn.start(t)
			expect(t, "allocations", count, len(tn.rows.OfDevice(hcaName)))
			for _, c := range claims {
				tn.mustPrepare(t, c)
				expect(t, "nodes", []string{"/dev/infiniband/uverbs0", "/dev/infiniband/rdma_cm"}, tn.nodesOf(t, c))
				must(t, tn.unprepare(t, c))
			}
			expect(t, "allocations after the release", 0, len(tn.rows.OfDevice(hcaName)))
		})
	}
}
