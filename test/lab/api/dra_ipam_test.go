// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package api_test

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	resourceapi "k8s.io/api/resource/v1"

	"github.com/weftnet/weft/internal/eventually"
	"github.com/weftnet/weft/internal/ipam/lease"
	"github.com/weftnet/weft/test/lab"
)

const oneAddressNAD = `
apiVersion: k8s.cni.cncf.io/v1
kind: NetworkAttachmentDefinition
metadata: {name: one}
spec: {config: '{"cniVersion":"1.0.0","type":"macvlan","ipam":{"type":"weft-ipam","network_name":"claims","range":"192.0.2.10-192.0.2.10/24"}}'}
`

const leasingPod = `
apiVersion: resource.k8s.io/v1
kind: ResourceClaim
metadata: {name: %[1]s}
spec:
  devices:
    requests: [{name: net, exactly: {deviceClassName: %[2]s}}]
    config: [{opaque: {driver: networkdriver.cilium.io, parameters: {podIfName: net1, ipamNetwork: %[3]s}}}]
---
apiVersion: v1
kind: Pod
metadata: {name: %[1]s}
spec: {resourceClaims: [{name: r, resourceClaimName: %[1]s}], containers: [{name: app, image: app}]}
`

// Two claims take turns with a range's only address, under the shipped RBAC rules and policy.
func TestDRALeasedAddresses(t *testing.T) {
	kube := draCluster(t)
	ns := lab.Namespace(t)
	lab.Apply(t, shipped(t, "ipam/crd-addressleases.yaml", "ipam/rbac.yaml", "ipam/policy.yaml"), "--server-side", "--force-conflicts")
	n := newNode(t, kube, "worker-node-1")
	var outage atomic.Bool
	n.between(func(*http.Request) bool { return !outage.Load() })
	n.ipam = true
	n.atEnd("the IPAM roles", func(ctx context.Context) error {
		_, err := lab.Cluster(t).Kubectl(ctx, shipped(t, "ipam/rbac.yaml"), "delete", "--filename=-")
		return err
	})
	n.start()
	n.configure(trialConfig)
	trialClass(t, kube, ns, "[]")
	claim := func(pod, network string) *resourceapi.ResourceClaim {
		lab.Apply(t, fmt.Sprintf(leasingPod, pod, ns, network), "--namespace="+ns)
		c, _ := bound(t, kube, ns, pod)
		return c
	}
	fails := func(c *resourceapi.ResourceClaim, want string) {
		t.Helper()
		if got := fmt.Sprint(n.prepare(c)); !strings.Contains(got, want) {
			t.Fatalf("got %s, want %q", got, want)
		}
	}
	first, second := claim("first", "one"), claim("second", "one")
	fails(claim("foreign", "kube-system/one"), "namespaceIsolation forbids")
	fails(first, ns+"/one does not exist")
	lab.Apply(t, oneAddressNAD, "--namespace="+ns)
	eventually.NoError(t, "the first claim", func() error { return n.prepare(first) })
	if ips := claimOf(t, kube, ns, first.Name).Status.Devices[0].NetworkData.IPs; !slices.Equal(ips, []string{"192.0.2.10/24"}) {
		t.Errorf("networkData.ips is %q", ips)
	}
	n.stop()
	n.start()
	eventually.NoError(t, "the restarted agent", func() error { return n.prepare(first) })
	fails(second, "no free address")

	outage.Store(true)
	n.unprepare(first)
	n.awaitLeases("first")
	outage.Store(false)
	n.awaitLeases()
	eventually.NoError(t, "the second claim", func() error { return n.prepare(second) })
	n.awaitLeases("second")
	n.unprepare(second)
	n.awaitLeases()
}

// awaitLeases waits until exactly these pods hold the node's leases.
func (n *draNode) awaitLeases(want ...string) {
	n.t.Helper()
	store, err := lease.Connect(lab.Cluster(n.t).Config())
	if err != nil {
		n.t.Fatal(err)
	}
	eventually.NoError(n.t, fmt.Sprint("leases of ", want), func() error {
		all, err := store.List(n.t.Context(), n.name)
		var got []string
		for _, l := range all {
			got = append(got, l.Spec.Holders[0].Pod.Name)
		}
		if err == nil && !slices.Equal(got, want) {
			err = fmt.Errorf("the holders are %q", got)
		}
		return err
	})
}
