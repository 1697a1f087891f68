// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package addresses

import (
	"net/http"
	"testing"

	"github.com/stretchr/testify/assert"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/weftnet/weft/internal/ipam"
	"github.com/weftnet/weft/internal/ipam/lease"
	"github.com/weftnet/weft/internal/kube/kubetest"
)

func TestOnlyTheLiveStatefulSetOfItsPodAdoptsAClaim(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		change func(*cluster)
		owners []types.UID
	}{
		"orphaned claim":               {func(*cluster) {}, []types.UID{"set"}},
		"claim with an owner":          {func(c *cluster) { c.claim.OwnerReferences = []metav1.OwnerReference{{UID: "app"}} }, []types.UID{"app"}},
		"claim with a chosen address":  {(*cluster).writeClaim, nil},
		"claim that a user named":      {func(c *cluster) { c.claim.Name, c.lease.Spec.Claim.Name = "fixed", "fixed" }, nil},
		"pod of another API group":     {func(c *cluster) { c.pod.OwnerReferences[0].APIVersion = "apps.kruise.io/v1beta1" }, nil},
		"pod of a DaemonSet":           {func(c *cluster) { c.pod.OwnerReferences[0].Kind = "DaemonSet" }, nil},
		"StatefulSet is gone":          {func(c *cluster) { c.set.Name = "other" }, nil},
		"StatefulSet was recreated":    {func(c *cluster) { c.set.UID = "recreated" }, nil},
		"StatefulSet is being deleted": {func(c *cluster) { c.set.DeletionTimestamp = new(metav1.Now()) }, nil},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := newCluster(t)
			c.claim.OwnerReferences = nil
			tt.change(c)

			c.check()

			var owners []types.UID
			for _, owner := range c.storedClaim().OwnerReferences {
				owners = append(owners, owner.UID)
			}
			assert.Equal(t, tt.owners, owners)
			assert.Empty(t, c.warnings.String())
		})
	}
}

// writeClaim makes the claim one from a user's manifest.
func (c *cluster) writeClaim() {
	c.claim.Annotations = map[string]string{ipam.ClaimAnnotation: "10.0.0.9"}
	c.claim.OwnerReferences = nil
}

func TestClaimWithAChosenAddressLosesOnlyAWorkloadAsItsOwner(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		change func(*cluster)
		owned  bool
	}{
		"StatefulSet":              {func(*cluster) {}, false},
		"an owner of the user's":   {func(c *cluster) { c.claim.OwnerReferences = []metav1.OwnerReference{{Kind: "ConfigMap", UID: "app"}} }, true},
		"claim of ipam-extensions": {func(c *cluster) { c.claim.Finalizers = []string{"kubevirt.io/persistent-ipam"} }, true},
		"the operator's own copy":  {func(c *cluster) { c.claim.Annotations = nil }, true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := newCluster(t)
			c.claim.Annotations = map[string]string{ipam.ClaimAnnotation: "10.0.0.9"}
			tt.change(c)

			c.check()

			assert.Equal(t, tt.owned, len(c.storedClaim().OwnerReferences) > 0)
		})
	}
}

func TestLeaseAndClaimFollowARenamedNetwork(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		change           func(*cluster)
		ofLease, ofClaim string
	}{
		"claim of an agent":         {func(*cluster) {}, "ns/new", "new"},
		"claim of ipam-extensions":  {func(c *cluster) { c.claim.Finalizers = []string{"kubevirt.io/persistent-ipam"} }, "ns/new", "data"},
		"claim from a manifest":     {(*cluster).writeClaim, "ns/new", "data"},
		"new NAD is deleted":        {func(c *cluster) { c.server.Delete("network-attachment-definitions", "ns", "new") }, "ns/new", "data"},
		"old network is in use too": {func(c *cluster) { c.lease.Spec.Holders = append(c.lease.Spec.Holders, lease.Holder{Node: "a"}) }, "ns/data", "data"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := newCluster(t)
			c.applyNetwork("new", sticky)
			c.lease.Spec.Holders[0].Network = "ns/new"
			tt.change(c)

			c.check()

			assert.Equal(t, tt.ofLease, c.storedLease().Spec.Network)
			assert.Equal(t, tt.ofClaim, c.storedClaim().Spec.Network)
		})
	}
}

func TestFailedAdoptionIsReported(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	c.claim.OwnerReferences = nil
	c.server.Inject(kubetest.Fault{Resource: "statefulsets", Status: http.StatusForbidden})

	c.check()

	assert.Empty(t, c.storedClaim().OwnerReferences)
	assert.Contains(t, c.warnings.String(), "ns/db")
}
