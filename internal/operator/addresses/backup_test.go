// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package addresses

import (
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/weftnet/weft/internal/ipam"
)

const noBackup = "velero.io/exclude-from-backup"

func TestBackupHasTheAddressInTheClaimAndNoLease(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	c.claim.Annotations = nil
	delete(c.lease.Labels, noBackup)

	c.check()

	assert.Equal(t, "10.0.0.9/24", c.storedClaim().Annotations[ipam.ClaimAnnotation])
	assert.Equal(t, "true", c.storedLease().Labels[noBackup])
}

func TestBackupOmitsAnAddressThatTheClaimHasReleased(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	c.claim.Status.IPs = []string{}
	c.lease.Spec.Claim = nil

	c.check()

	assert.Empty(t, c.storedClaim().Annotations)
}
