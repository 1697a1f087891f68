// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package claims_test

import (
	"context"
	"fmt"
	"maps"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"
	corev1 "k8s.io/api/core/v1"
	resourceapi "k8s.io/api/resource/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/kubernetes"
	clientrest "k8s.io/client-go/rest"

	"github.com/weftnet/weft/internal/kube/claims"
	"github.com/weftnet/weft/internal/kube/kubetest"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func clientset(t *testing.T, server *kubetest.Server) kubernetes.Interface {
	t.Helper()
	conn := &clientrest.Config{Host: server.URL(), QPS: -1, ContentType: "application/json"}
	http, err := clientrest.HTTPClientFor(conn)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(http.CloseIdleConnections)
	api, err := kubernetes.NewForConfigAndClient(conn, http)
	if err != nil {
		t.Fatal(err)
	}
	return api
}

const claim = `
kind: ResourceClaim
metadata: {name: c1, uid: uid-c1}
spec: {}
status: {reservedFor: [{resource: pods, name: p1, uid: uid-p1}]}
`

// ours adds an entry, unless it is there.
func ours(c *resourceapi.ResourceClaim) bool {
	for _, d := range c.Status.Devices {
		if d.Driver == "ours" {
			return false
		}
	}
	c.Status.Devices = append(c.Status.Devices, resourceapi.AllocatedDeviceStatus{Driver: "ours", Pool: "p", Device: "d"})
	return true
}

func drivers(t *testing.T, server *kubetest.Server) (names []string) {
	t.Helper()
	status, _ := server.Object("resourceclaims", "default", "c1")["status"].(map[string]any)
	devices, _ := status["devices"].([]any)
	for _, d := range devices {
		names = append(names, fmt.Sprint(d.(map[string]any)["driver"]))
	}
	return names
}

func TestWriteStatus(t *testing.T) {
	other := func(server *kubetest.Server) {
		server.Apply(strings.Replace(claim, "status: {", "status: {devices: [{driver: theirs, pool: p, device: e}], ", 1))
	}
	for name, c := range map[string]struct {
		fault   func(*kubetest.Server)
		writes  int
		drivers []string
		fails   func(error) bool
	}{
		"at once": {func(*kubetest.Server) {}, 1, []string{"ours"}, nil},
		"another writer is quicker": {func(s *kubetest.Server) {
			s.Inject(kubetest.Fault{Verb: "update", Times: 1, Before: func() { other(s) }})
		}, 2, []string{"theirs", "ours"}, nil},
		"the server is busy": {func(s *kubetest.Server) {
			s.Inject(kubetest.Fault{Verb: "update", Times: 2, Status: 500})
		}, 3, []string{"ours"}, nil},
		"the answer is lost": {func(s *kubetest.Server) {
			s.Inject(kubetest.Fault{Verb: "update", Times: 1, DropAfter: true})
		}, 1, []string{"ours"}, nil},
		"403":  {func(s *kubetest.Server) { s.Inject(kubetest.Fault{Verb: "update", Status: 403}) }, 1, nil, apierrors.IsForbidden},
		"422":  {func(s *kubetest.Server) { s.Inject(kubetest.Fault{Verb: "update", Status: 422}) }, 1, nil, apierrors.IsInvalid},
		"gone": {func(s *kubetest.Server) { s.Delete("resourceclaims", "default", "c1") }, 1, nil, apierrors.IsNotFound},
	} {
		t.Run(name, func(t *testing.T) {
			server := kubetest.New(t)
			server.Apply(claim)
			client := claims.New(clientset(t, server), "n1")
			read, err := client.Claim(t.Context(), types.NamespacedName{Namespace: "default", Name: "c1"})
			require.NoError(t, err)

			c.fault(server)
			err = client.WriteStatus(t.Context(), read, ours)

			if c.fails == nil {
				assert.NoError(t, err)
			} else {
				require.ErrorContains(t, err, "default/c1")
				assert.True(t, c.fails(err), "got the wrong kind of error: %v", err)
			}
			assert.Equal(t, c.drivers, drivers(t, server))
			assert.Equal(t, c.writes, server.Count("update", "resourceclaims"), "writes")
		})
	}
}

func TestWriteStatusWritesNothingNew(t *testing.T) {
	server := kubetest.New(t)
	client := claims.New(clientset(t, server), "n1")
	if err := client.WriteStatus(t.Context(), &resourceapi.ResourceClaim{}, func(*resourceapi.ResourceClaim) bool { return false }); err != nil {
		t.Fatal(err)
	}
	if n := server.Count("", ""); n != 0 {
		t.Errorf("%d requests", n)
	}
}

// A hung server does not block the call beyond its context.
func TestWriteStatusEnds(t *testing.T) {
	server := kubetest.New(t)
	server.Apply(claim)
	client := claims.New(clientset(t, server), "n1")
	read, err := client.Claim(t.Context(), types.NamespacedName{Namespace: "default", Name: "c1"})
	if err != nil {
		t.Fatal(err)
	}
	server.Inject(kubetest.Fault{Hang: true})
	ctx, cancel := context.WithTimeout(t.Context(), 200*time.Millisecond)
	defer cancel()
	if err := client.WriteStatus(ctx, read, ours); err == nil {
		t.Error("no error")
	}
	server.Heal()
}

const pods = `
kind: Pod
metadata: {name: p1, uid: uid-p1}
spec: {nodeName: n1, resourceClaims: [{name: a, resourceClaimName: c1}, {name: b, resourceClaimTemplateName: t}]}
status: {resourceClaimStatuses: [{name: b, resourceClaimName: p1-b-x}, {name: c}]}
---
kind: Pod
metadata: {name: p2, uid: uid-p2}
spec: {nodeName: n1, resourceClaims: [{name: a, resourceClaimName: gone}]}
status: {phase: Succeeded}
---
kind: Pod
metadata: {name: p3, uid: uid-p3}
spec: {nodeName: n2, resourceClaims: [{name: a, resourceClaimName: c3}]}
---
kind: ResourceClaim
metadata: {name: p1-b-x, uid: uid-b}
---
kind: ResourceClaim
metadata: {name: c3, uid: uid-c3}
`

func TestOfNode(t *testing.T) {
	server := kubetest.New(t)
	server.Apply(claim)
	server.Apply(pods)
	client := claims.New(clientset(t, server), "n1")
	names := func(list []*resourceapi.ResourceClaim) (names []string) {
		for _, c := range list {
			names = append(names, c.Name)
		}
		slices.Sort(names)
		return names
	}

	list, found, err := client.OfNode(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	if diff := cmp.Diff([]string{"c1", "p1-b-x"}, names(list)); diff != "" {
		t.Error(diff)
	}
	if diff := cmp.Diff([]types.UID{"uid-p1", "uid-p2"}, slices.Sorted(maps.Keys(found))); diff != "" {
		t.Error(diff)
	}
	if found["uid-p2"].Status.Phase != corev1.PodSucceeded {
		t.Error("the phase of a pod is lost")
	}

	// An unreadable claim does not hide the others.
	server.Inject(kubetest.Fault{Verb: "get", Name: "c1", Status: 403})
	if list, found, err = client.OfNode(t.Context()); err == nil || len(list) != 1 || len(found) != 2 {
		t.Errorf("OfNode() = %v, %v, %v; want one claim, two pods and an error", list, found, err)
	}

	server.Inject(kubetest.Fault{Verb: "list", Status: 403})
	if _, found, err = client.OfNode(t.Context()); err == nil || found != nil {
		t.Errorf("got the pods %v, %v; want only an error", found, err)
	}
}

func TestElsewhere(t *testing.T) {
	server := kubetest.New(t)
	for i, c := range []struct{ node, driver, pool, device, more string }{
		{node: "n1", driver: "d", pool: "sriov-pool", device: "dev0"},
		{node: "n1", driver: "d", pool: "n1/sriov-pool", device: "dev1"},
		{node: "n2", driver: "d", pool: "sriov-pool", device: "dev2"},
		{node: "n1", driver: "other", pool: "sriov-pool", device: "dev3"},
		{node: "n1", driver: "d", pool: "sriov-pool", device: "dev4", more: ", adminAccess: true"},
	} {
		server.Apply(fmt.Sprintf(`
kind: ResourceClaim
metadata: {name: c%d}
status:
  allocation:
    nodeSelector: {nodeSelectorTerms: [{matchFields: [{key: metadata.name, operator: In, values: [%s]}]}]}
    devices: {results: [{request: r, driver: %s, pool: %s, device: %s%s}]}
`, i, c.node, c.driver, c.pool, c.device, c.more))
	}

	got, still, err := claims.New(clientset(t, server), "n1").ForeignAllocations(t.Context(), "d")
	if err != nil {
		t.Fatal(err)
	}
	if diff := cmp.Diff(map[string]string{"dev0": "sriov-pool"}, got); diff != "" {
		t.Error(diff)
	}

	lists := server.Count("list", "resourceclaims")
	if again, err := still(t.Context()); err != nil || !cmp.Equal(got, again) {
		t.Errorf("again: %v, %v", again, err)
	}

	server.Delete("resourceclaims", "default", "c0")
	if again, err := still(t.Context()); err != nil || len(again) != 0 {
		t.Errorf("without the claim: %v, %v", again, err)
	}
	if server.Count("list", "resourceclaims") != lists || server.Count("get", "resourceclaims") != 2 {
		t.Error("claims were read that have no such device")
	}
}

// TestOthersClaimsAreNotKept checks that memory does not grow with the claims of other nodes.
func TestOthersClaimsAreNotKept(t *testing.T) {
	const others, size, most = 400, 8 << 10, 1 << 20
	server := kubetest.New(t)
	api := claims.New(clientset(t, server), "n1")
	ask := func() any {
		t.Helper()
		found, still, err := api.ForeignAllocations(t.Context(), "d")
		if err != nil {
			t.Fatal(err)
		}
		own, pods, err := api.OfNode(t.Context())
		if err != nil || len(own) != 0 || len(found) != 0 {
			t.Fatalf("%d claims, devices %v, %v", len(own), found, err)
		}
		return []any{found, still, own, pods}
	}
	ask() // warm up the connection

	for i := range others {
		server.Apply(fmt.Sprintf(`{"kind":"ResourceClaim","metadata":{"name":"c%d"},"status":{
			"allocation":{"nodeSelector":{"nodeSelectorTerms":[{"matchFields":[{"key":"metadata.name","operator":"In","values":["n2"]}]}]},
			"devices":{"results":[{"request":"r","driver":"d","pool":"p","device":"dev%d"}]}},
			"devices":[{"driver":"d","pool":"p","device":"dev%d","data":{"x":%q}}]}}`, i, i, i, strings.Repeat("x", size)))
	}
	before := heap()
	kept := ask()

	if grown := heap() - before; grown > most {
		t.Errorf("%d claims of another node, of %d bytes each, are %d bytes in memory afterwards", others, size, grown)
	}
	runtime.KeepAlive(kept)
	runtime.KeepAlive(server)
	if n := server.Count("watch", "resourceclaims"); n != 0 {
		t.Errorf("claims are followed %d times", n)
	}
}

func heap() int64 {
	var m runtime.MemStats
	runtime.GC()
	runtime.GC() // a second cycle empties sync.Pools
	runtime.ReadMemStats(&m)
	return int64(m.HeapAlloc)
}
