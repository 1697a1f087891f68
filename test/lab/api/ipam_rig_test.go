// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package api_test

import (
	"crypto/rand"
	"errors"
	"fmt"
	"net/http"
	"net/netip"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/rest"

	"github.com/weftnet/weft/internal/ipam"
	"github.com/weftnet/weft/internal/ipam/lease"
	"github.com/weftnet/weft/test/lab"
)

// ipamRig runs allocators with the RBAC rules and admission policies of deploy/ipam.
type ipamRig struct {
	*operatorWorld

	namespace string
	admin     *lease.API
	undone    sync.Map     // records
	requests  atomic.Int64 // of all allocators
}

func newIPAMRig(t testing.TB) *ipamRig {
	t.Helper()
	r := &ipamRig{operatorWorld: newOperatorWorld(t), namespace: lab.Namespace(t)}
	const dir = "--filename=../../../deploy/"
	r.kubectl("apply", dir+"rbac.yaml", dir+"ipam/rbac.yaml", dir+"ipam/policy.yaml", dir+"ipam/crd-addressleases.yaml", dir+"ipam/crd-ipamclaims.yaml")
	r.kubectl("wait", "--for=condition=Established", "crd", "--all")
	var err error
	r.admin, err = lease.Connect(lab.Cluster(t).Config())
	r.must(err)
	t.Cleanup(func() {
		// A later test's operator would restore the leases of these claims.
		r.kubectl("delete", "--raw=/apis/k8s.cni.cncf.io/v1alpha1/namespaces/"+r.namespace+"/ipamclaims")
		r.kubectl("delete", "--raw=/apis/weftnet.github.io/v1alpha1/addressleases")
	})
	inTime(t, "the agent's permissions", func() error { return r.allocator("a").Resync(t.Context()) })
	return r
}

func (r *ipamRig) must(err error) {
	r.t.Helper()
	r.fails(err, nil)
}

func (r *ipamRig) fails(err, want error) {
	r.t.Helper()
	if !errors.Is(err, want) {
		r.t.Fatalf("got %v, want %v", err, want)
	}
}

func (r *ipamRig) kubectl(args ...string) {
	r.t.Helper()
	_, err := lab.Cluster(r.t).Kubectl(context0(), "", args...)
	r.must(err)
}

type leaseRequestCounter struct {
	next http.RoundTripper
	n    *atomic.Int64
}

func (c leaseRequestCounter) RoundTrip(req *http.Request) (*http.Response, error) {
	c.n.Add(1)
	return c.next.RoundTrip(req)
}

// agentConfig connects as a node's agent.
func (r *ipamRig) agentConfig(node string) *rest.Config {
	r.t.Helper()
	conn := lab.Cluster(r.t).Config()
	conn.QPS, conn.Burst = 0.01, 1 // must have no effect
	conn.Impersonate = rest.ImpersonationConfig{
		UserName: "system:serviceaccount:kube-system:weft-agent",
		Extra:    map[string][]string{"authentication.kubernetes.io/node-name": {node}},
	}
	conn.Wrap(func(next http.RoundTripper) http.RoundTripper { return leaseRequestCounter{next, &r.requests} })
	return conn
}

func (r *ipamRig) store(node string) *lease.API {
	r.t.Helper()
	store, err := lease.Connect(r.agentConfig(node))
	r.must(err)
	return store
}

func (r *ipamRig) allocator(node string) *lease.Allocator {
	r.t.Helper()
	return lease.New(lease.Config{
		Store:   r.store(node),
		Node:    node,
		Journal: func() (string, error) { return "journal", nil },
		Check: func(h lease.Holder, _ netip.Addr) (ipam.TokenState, error) {
			if _, ok := r.undone.Load(h.Record); ok {
				return ipam.TokenAbsent, nil
			}
			return ipam.TokenLive, nil
		},
	})
}

func leaseNetwork(keys string) string {
	return `{"cniVersion":"1.0.0","name":"data","type":"macvlan","ipam":{"type":"weft-ipam",` + keys + `}}`
}

func (r *ipamRig) request(keys, claim string) ipam.Request {
	r.t.Helper()
	config, err := ipam.Parse([]byte(leaseNetwork(keys)), nil)
	r.must(err)
	req, err := config.Request(nil, nil)
	r.must(err)
	req.Network = r.namespace + "/data"
	req.CNIName = "data"
	req.Interface = "net1"
	req.Claim = claim
	return req
}

// allocate returns the addresses, separated by spaces.
func (r *ipamRig) allocate(a *lease.Allocator, pod lease.Reference, req ipam.Request) (string, error) {
	for range req.Ranges {
		req.Tokens = append(req.Tokens, rand.Text())
	}
	results, err := a.Allocate(r.t.Context(), lease.Owner{Record: pod.UID, Pod: pod}, []ipam.Request{req})
	if err != nil {
		return "", err
	}
	var addrs []string
	for _, got := range results[0].Addresses {
		addrs = append(addrs, got.Address.String())
	}
	return strings.Join(addrs, " "), nil
}

func (r *ipamRig) gets(want string, a *lease.Allocator, pod lease.Reference, req ipam.Request) {
	r.t.Helper()
	if got, err := r.allocate(a, pod, req); got != want {
		r.t.Fatalf("pod %s got %q, %v; want %q", pod.Name, got, err, want)
	}
}

func (r *ipamRig) release(a *lease.Allocator, pod lease.Reference) {
	r.t.Helper()
	r.undone.Store(pod.UID, true)
	r.must(a.Resync(r.t.Context()))
}

// pod creates a pod whose controller has the given kind and UID. The controller does not exist.
func (r *ipamRig) pod(name, kind string, uid types.UID) lease.Reference {
	r.t.Helper()
	owner := metav1.OwnerReference{APIVersion: "example.com/v1", Kind: kind, Name: "owner", UID: uid, Controller: new(true)}
	p, err := r.kube.CoreV1().Pods(r.namespace).Create(r.t.Context(), &corev1.Pod{
		Name: name, OwnerReferences: []metav1.OwnerReference{owner},
		Spec: corev1.PodSpec{SchedulerName: "none", Containers: []corev1.Container{{Name: "main", Image: "none"}}},
	}, metav1.CreateOptions{})
	r.must(err)
	return lease.Reference{Namespace: r.namespace, Name: name, UID: string(p.UID)}
}

func (r *ipamRig) deletePod(pod lease.Reference) {
	r.t.Helper()
	r.must(r.kube.CoreV1().Pods(r.namespace).Delete(r.t.Context(), pod.Name, *metav1.NewDeleteOptions(0)))
}

func (r *ipamRig) claim(name string) lease.Claim {
	r.t.Helper()
	c, err := r.admin.CreateClaim(r.t.Context(), lease.Claim{
		Namespace: r.namespace, Name: name,
		Spec: lease.ClaimSpec{Network: "data", Interface: "net1"},
	})
	r.must(err)
	return c
}

// count checks the number of a node's leases, or of all for "".
func (r *ipamRig) count(node string, want int) error {
	leases, err := r.admin.List(r.t.Context(), node)
	if err == nil && len(leases) != want {
		return fmt.Errorf("%d leases of node %q, want %d", len(leases), node, want)
	}
	return err
}
