// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package addresses

import (
	"net/http"
	"net/url"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/weftnet/weft/internal/ipam"
	"github.com/weftnet/weft/internal/ipam/lease"
	"github.com/weftnet/weft/internal/kube/rest"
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

// slowServer accepts each write after a second.
type slowServer struct{}

func (slowServer) RoundTrip(r *http.Request) (*http.Response, error) {
	time.Sleep(time.Second)
	return &http.Response{StatusCode: http.StatusOK, Body: r.Body}, nil
}

// Pods that wait for an unneeded address need the next check.
func TestManyWritesForABackupDoNotHoldUpTheNextCheck(t *testing.T) {
	c := newCluster(t)
	c.claim.Annotations = nil
	delete(c.lease.Labels, noBackup)
	leases := slices.Repeat([]*lease.Lease{c.lease}, 100)
	claims := slices.Repeat([]lease.Claim{c.claim}, 100)

	synctest.Test(t, func(t *testing.T) {
		api := rest.NewWithTransport(&url.URL{Scheme: "http", Host: "127.0.0.1"}, slowServer{})
		controller := &Controller{store: lease.NewAPI(api)}
		start := time.Now()

		err := controller.prepareBackup(t.Context(), leases, claims)

		assert.NoError(t, err)
		assert.Equal(t, backupTime, time.Since(start))
	})
}
