// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package addresses

import (
	"net/http"
	"net/netip"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"github.com/weftnet/weft/internal/eventually"
	"github.com/weftnet/weft/internal/ipam/lease"
	"github.com/weftnet/weft/internal/kube/kubetest"
)

func TestHealthyClusterGetsNoWriteAndNoWarning(t *testing.T) {
	t.Parallel()
	for name, change := range map[string]func(*cluster){
		"the pod runs":             func(*cluster) {},
		"the pod has just stopped": func(c *cluster) { c.lease.Spec.Holders = nil },
		"IPAMClaims are not installed": func(c *cluster) {
			c.server.Withhold("ipamclaims", true)
			c.lease.Spec.Claim = nil
		},
		"the claim is another plugin's": func(c *cluster) {
			c.claim.Spec.Network = "ovn"
			c.claim.Annotations = nil
			c.lease.Spec.Claim = nil
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := newCluster(t)
			change(c)

			c.check()

			for _, r := range c.server.Requests() {
				if r.Name != lease.NodeList {
					assert.Contains(t, []string{"list", "watch"}, r.Verb, r.Resource)
				}
			}
			assert.Zero(t, c.server.Count("", "pods"), "requests for pods")
			assert.Empty(t, c.warnings.String())
			assert.Empty(t, c.events.Events)
		})
	}
}

func TestNodeThatIsOutOfServiceLosesTheAddressOfAFinishedPod(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	c.server.Apply(`{kind: Node, metadata: {namespace: "", name: a}, spec: {taints: [{key: node.kubernetes.io/out-of-service}]}}`)
	c.pod.Status.Phase = corev1.PodFailed

	c.check()

	assert.Empty(t, c.storedLease().Spec.Holders)
}

func TestNewNodeAddressesArePublishedBeforeTheNextCheck(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	awaitPublished := func(ip string) {
		t.Helper()
		eventually.True(t, ip+" is published", func() bool {
			got, err := c.store.NodeAddresses(t.Context(), "weft")
			return err == nil && got.Contains(netip.MustParseAddr(ip))
		})
	}
	c.start(time.Hour)
	awaitPublished("192.0.2.1")

	c.applyNode("b", "192.0.2.2")
	awaitPublished("192.0.2.2")

	c.server.Delete("nodes", "", "a")
	c.applyNode("b", "192.0.2.3")
	awaitPublished("192.0.2.3")
}

func TestWantedAddressIsFreedBeforeTheNextCheck(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	c.applyNetwork("data", plain)
	c.lease.Spec.Holders = nil
	c.start(time.Hour)
	eventually.True(t, "the lease is unneeded", func() bool { return lease.Unneeded(c.storedLease()) })

	wanted := c.storedLease()
	wanted.Annotations = map[string]string{"weftnet.github.io/wanted-by": "pod/net1"}
	_, err := c.store.Update(t.Context(), wanted)
	require.NoError(t, err)

	eventually.True(t, "the lease is deleted", func() bool { return c.server.Object("addressleases", "", wanted.Name) == nil })
	assert.Empty(t, c.storedClaim().Status.IPs)
	require.Len(t, c.events.Events, 2)
	assert.Contains(t, <-c.events.Events, ReasonUnneeded)
	assert.Contains(t, <-c.events.Events, "released 10.0.0.9 for a pod that waits")
}

func TestNewLeaderFreesAnAddressThatIsWantedAlready(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	c.applyNetwork("data", plain)
	c.lease.Spec.Holders = nil
	c.lease = lease.WithUnneeded(c.lease, true)
	c.lease.Annotations = map[string]string{"weftnet.github.io/wanted-by": "pod/net1"}

	c.check()

	assert.Nil(t, c.server.Object("addressleases", "", c.lease.Name))
}

func TestFailedWriteIsReportedUnlessItsObjectHasChanged(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		status int
		warns  bool
	}{
		"changed":   {http.StatusConflict, false},
		"deleted":   {http.StatusNotFound, false},
		"forbidden": {http.StatusForbidden, true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := newCluster(t)
			c.claim.OwnerReferences = nil
			c.claim.Annotations = nil
			c.lease = lease.WithUnneeded(c.lease, true)
			delete(c.lease.Labels, noBackup)
			c.server.Inject(kubetest.Fault{Verb: "update", Resource: "ipamclaims", Status: tt.status})
			c.server.Inject(kubetest.Fault{Verb: "update", Resource: "addressleases", Status: tt.status})

			c.check()

			assert.Equal(t, 2, c.server.Count("update", "ipamclaims"), "the owner and the annotation are both tried")
			assert.Equal(t, 2, c.server.Count("update", "addressleases"), "both labels are tried")
			assert.Equal(t, tt.warns, c.warnings.Len() > 0, "warnings: %s", &c.warnings)
		})
	}
}

// Otherwise the operator would stay the leader, and check nothing.
func TestPanicInACheckEndsTheController(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	c.applyNetwork("data", plain)
	c.lease.Spec.Holders = nil
	c.events = nil // so the event about the unneeded address panics

	eventually.Panics(t, c.controller(time.Hour).Start)
}
