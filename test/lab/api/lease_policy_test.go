// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package api_test

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"strings"
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/rest"

	"github.com/weftnet/weft/api/v1alpha1"
	"github.com/weftnet/weft/internal/eventually"
	"github.com/weftnet/weft/internal/ipam/lease"
	"github.com/weftnet/weft/test/lab"
)

// policyRig has deploy/ipam installed, and the stores of an administrator and of two nodes' agents.
type policyRig struct {
	t           *testing.T
	admin, a, b *lease.API
	last        netip.Addr
}

// The label of the second node is a hash, because of its length.
const (
	policyNodeA = "policy-a"
	policyNodeB = "policy-b.a-name-that-is-longer-than-the-limit-of-a-label.example.com"
)

func newPolicyRig(t *testing.T) *policyRig {
	t.Helper()
	r := &policyRig{t: t, last: netip.MustParseAddr("10.99.0.0")}
	const dir = "--filename=../../../deploy/"
	r.kubectl("apply", dir+"rbac.yaml", dir+"ipam/rbac.yaml", dir+"ipam/policy.yaml", dir+"ipam/crd-addressleases.yaml", dir+"ipam/crd-ipamclaims.yaml")
	r.kubectl("wait", "--for=condition=Established", "crd", "--all")
	t.Cleanup(func() { r.kubectl("delete", "addressleases", "--all") })
	r.admin = r.connect(lab.Cluster(t).Config())
	r.a = r.agentOn(policyNodeA)
	r.b = r.agentOn(policyNodeB)
	unbound := r.agent()
	eventually.NoError(t, "the policy to refuse a token without a node", func() error {
		_, err := unbound.Create(t.Context(), r.object(policyNodeA))
		return deniedWith(err, "needs a token that is bound")
	})
	return r
}

func (r *policyRig) kubectl(args ...string) string {
	r.t.Helper()
	out, err := lab.Cluster(r.t).Kubectl(context.WithoutCancel(r.t.Context()), "", args...)
	if err != nil {
		r.t.Fatal(err)
	}
	return strings.TrimSpace(out)
}

func (r *policyRig) connect(config *rest.Config) *lease.API {
	r.t.Helper()
	api, err := lease.Connect(config)
	if err != nil {
		r.t.Fatal(err)
	}
	return api
}

func (r *policyRig) agent(tokenFlags ...string) *lease.API {
	r.t.Helper()
	config := rest.AnonymousClientConfig(lab.Cluster(r.t).Config())
	config.BearerToken = r.kubectl(append([]string{"create", "token", agentAccount, "--namespace=" + agentNamespace}, tokenFlags...)...)
	return r.connect(config)
}

// agentOn uses the kind of token that the kubelet gives the agent's pod.
func (r *policyRig) agentOn(node string) *lease.API {
	r.t.Helper()
	lab.Apply(r.t, lab.PodManifest(agentNamespace, node, nil, "nodeName: "+node, "serviceAccountName: "+agentAccount))
	r.t.Cleanup(func() { r.kubectl("delete", "pod", node, "--namespace="+agentNamespace, "--force") })
	return r.agent("--bound-object-kind=Pod", "--bound-object-name="+node)
}

// object returns a lease for a new address.
func (r *policyRig) object(nodes ...string) *lease.Lease {
	r.last = r.last.Next()
	l := lease.Object("policy", "default/data", r.last)
	heldByNodes(nodes...)(l)
	return l
}

// heldByNodes replaces the holders and their labels. Like an agent, it keeps the other labels.
func heldByNodes(nodes ...string) func(*lease.Lease) {
	return func(l *lease.Lease) {
		for _, h := range l.Spec.Holders {
			delete(l.Labels, lease.NodeLabel(h.Node))
		}
		l.Spec.Holders = nil
		for _, node := range nodes {
			l.Spec.Holders = append(l.Spec.Holders, lease.Holder{Node: node, Token: node, Pod: lease.Reference{Namespace: "default", Name: "web"}})
			l.Labels[lease.NodeLabel(node)] = ""
		}
	}
}

// deniedWith returns nil if err has the policy's message, or if both are empty.
func deniedWith(err error, message string) error {
	if message == "" {
		return err
	}
	if got := fmt.Sprint(err); !strings.Contains(got, message) {
		return fmt.Errorf("got %s, want a denial with %q", got, message)
	}
	return nil
}

func TestLeasePolicy(t *testing.T) {
	r := newPolicyRig(t)
	t.Run("create", r.creates)
	t.Run("update and delete", r.changes)
	t.Run("shared leases", r.sharedLeases)
	t.Run("claim status", r.claimStatus)
	t.Run("claim owner", r.claimOwner)
}

func (r *policyRig) creates(t *testing.T) {
	pinned := r.object(policyNodeA)
	pinned.Finalizers = []string{"example.com/keep"}
	for denial, l := range map[string]*lease.Lease{"": r.object(policyNodeA), "only the holders": r.object(policyNodeB), "finalizers": pinned} {
		_, err := r.a.Create(t.Context(), l)
		if err := deniedWith(err, denial); err != nil {
			t.Error(err)
		}
	}
}

func (r *policyRig) changes(t *testing.T) {
	const a, b, holders = policyNodeA, policyNodeB, "only the holders of its own node"
	unlabel := func(key string) func(*lease.Lease) { return func(l *lease.Lease) { delete(l.Labels, key) } }
	markShared := func(l *lease.Lease) { l.Labels[v1alpha1.SharedLabel] = "" }
	giveClaim := func(l *lease.Lease) { l.Spec.Claim = &lease.Reference{Namespace: "default", Name: "vm", UID: "1"} }
	owners := []metav1.OwnerReference{{APIVersion: "v1", Kind: "Node", Name: "gone", UID: "gone"}}

	for name, c := range map[string]struct {
		writer  *lease.API
		nodes   []string
		claimed bool
		change  func(*lease.Lease) // nil deletes the lease
		denial  string
	}{
		"A deletes its lease":       {writer: r.a, nodes: []string{a}},
		"A deletes B's lease":       {writer: r.a, nodes: []string{b}, denial: holders},
		"A deletes a shared lease":  {writer: r.a, nodes: []string{a, b}, denial: holders},
		"A deletes a claimed lease": {writer: r.a, claimed: true, denial: "may not delete the lease of an IPAMClaim"},
		"an administrator deletes":  {writer: r.admin, nodes: []string{b}, claimed: true},
		"A joins an idle claim":     {writer: r.a, claimed: true, change: heldByNodes(a)},
		"A joins B's claim":         {writer: r.a, nodes: []string{b}, claimed: true, change: heldByNodes(b, a)},
		"A joins without a claim": {
			writer: r.a,
			nodes:  []string{b},
			change: heldByNodes(b, a),
			denial: "only if it has an IPAMClaim",
		},
		"A shares B's lease": {
			writer: r.a,
			nodes:  []string{b},
			change: markShared,
			denial: "only if it has an IPAMClaim or is shared",
		},
		"A leaves":           {writer: r.a, nodes: []string{a, b}, claimed: true, change: heldByNodes(b)},
		"B leaves":           {writer: r.b, nodes: []string{a, b}, claimed: true, change: heldByNodes(a)},
		"A leaves last":      {writer: r.a, nodes: []string{a}, claimed: true, change: heldByNodes()},
		"A drops B's holder": {writer: r.a, nodes: []string{a, b}, claimed: true, change: heldByNodes(a), denial: holders},
		"A changes B's token": {
			writer:  r.a,
			nodes:   []string{b},
			claimed: true,
			change:  func(l *lease.Lease) { l.Spec.Holders[0].Token = "x" },
			denial:  holders,
		},
		"A removes the claim": {
			writer:  r.a,
			nodes:   []string{a},
			claimed: true,
			change:  func(l *lease.Lease) { l.Spec.Claim = nil },
			denial:  "may not change",
		},
		"A claims its lease":     {writer: r.a, nodes: []string{a}, change: giveClaim},
		"A claims B's lease":     {writer: r.a, nodes: []string{a, b}, change: giveClaim, denial: "may not change"},
		"A claims an idle lease": {writer: r.a, change: giveClaim, denial: "may not change"},
		"A replaces the claim": {
			writer:  r.a,
			nodes:   []string{a},
			claimed: true,
			change:  func(l *lease.Lease) { l.Spec.Claim.UID = "x" },
			denial:  "may not change",
		},
		"A changes the address": {
			writer:  r.a,
			nodes:   []string{a},
			claimed: true,
			change:  func(l *lease.Lease) { l.Spec.Address = "10.0.0.1" },
			denial:  "may not change",
		},
		"A adds an owner": {
			writer:  r.a,
			nodes:   []string{b},
			claimed: true,
			change:  func(l *lease.Lease) { l.OwnerReferences = owners },
			denial:  "owners",
		},
		"A removes B's label": {
			writer:  r.a,
			nodes:   []string{a, b},
			claimed: true,
			change:  unlabel(lease.NodeLabel(b)),
			denial:  "only the label",
		},
		"B removes A's label": {
			writer:  r.b,
			nodes:   []string{a, b},
			claimed: true,
			change:  unlabel(lease.NodeLabel(a)),
			denial:  "only the label",
		},
		"B removes the block": {
			writer:  r.b,
			nodes:   []string{b},
			claimed: true,
			change:  unlabel(v1alpha1.BlockLabel),
			denial:  "only the label",
		},
	} {
		l := r.object(c.nodes...)
		if c.claimed {
			l.Spec.Claim = &lease.Reference{Namespace: "default", Name: "vm", UID: "1"}
		}
		l, err := r.admin.Create(t.Context(), l)
		if err != nil {
			t.Fatal(err)
		}

		if c.change == nil {
			err = c.writer.Delete(t.Context(), l)
		} else {
			c.change(l)
			_, err = c.writer.Update(t.Context(), l)
		}
		if err := deniedWith(err, c.denial); err != nil {
			t.Errorf("the policy's verdict on %s: %v", name, err)
		}
	}
}

func (r *policyRig) sharedLeases(t *testing.T) {
	for name, share := range map[string]func(*lease.Lease){
		"labelled": func(l *lease.Lease) { l.Labels[v1alpha1.SharedLabel] = "" },
		"imported": func(l *lease.Lease) { l.Spec.Holders[0].Token = "" },
	} {
		l := r.object(policyNodeB)
		share(l)
		l, err := r.admin.Create(t.Context(), l)
		if err != nil {
			t.Fatal(err)
		}
		l.Spec.Holders = append(l.Spec.Holders, r.object(policyNodeA).Spec.Holders...)
		l.Labels[v1alpha1.SharedLabel] = ""
		if _, err := r.a.Update(t.Context(), l); err != nil {
			t.Errorf("A joins a lease that is %s: %v", name, err)
		}
	}
}

func (r *policyRig) claimOwner(t *testing.T) {
	meta := metav1.ObjectMeta{Namespace: lab.Namespace(t), Name: "db-0.net1"}
	c, err := r.a.CreateClaim(t.Context(), lease.Claim{ObjectMeta: meta, Spec: lease.ClaimSpec{Network: "data", Interface: "net1"}})
	if err != nil {
		t.Fatal(err)
	}
	owner := func(kind, name string) metav1.OwnerReference {
		return metav1.OwnerReference{APIVersion: "example.com/v1", Kind: kind, Name: name, UID: types.UID(name)}
	}
	moved := c.OwnedBy(owner("StatefulSet", "db"))
	moved.Spec.Network = "other"
	const denial = "may only give an IPAMClaim without an owner"
	for _, changed := range []lease.Claim{c.OwnedBy(owner("StatefulSet", "web")), c.OwnedBy(owner("Pod", "db")), c.OwnedBy(owner("VirtualMachine", "db")), moved} {
		_, err := r.a.SetClaimOwner(t.Context(), changed)
		if err := deniedWith(err, denial); err != nil {
			t.Errorf("the policy's verdict on the owners %v and the spec %v: %v", changed.OwnerReferences, changed.Spec, err)
		}
	}
	if c, err = r.a.SetClaimOwner(t.Context(), c.OwnedBy(owner("StatefulSet", "db"))); err != nil {
		t.Fatal(err)
	}
	c.OwnerReferences[0].UID = "other"
	_, err = r.a.SetClaimOwner(t.Context(), c)
	if err := deniedWith(err, denial); err != nil {
		t.Errorf("replacing the owner: %v", err)
	}
}

func (r *policyRig) claimStatus(t *testing.T) {
	meta := metav1.ObjectMeta{Namespace: lab.Namespace(t), Name: "vm"}
	if _, err := r.a.CreateClaim(t.Context(), lease.Claim{ObjectMeta: meta, Spec: lease.ClaimSpec{Network: "data", Interface: "net1"}}); err != nil {
		t.Fatal(err)
	}
	set := func(ips ...string) error {
		c, err := r.a.Claim(t.Context(), meta.Namespace, meta.Name)
		c.Status.IPs = ips
		return errors.Join(err, r.a.UpdateClaim(t.Context(), c))
	}
	eventually.NoError(t, "addresses to be added but not removed", func() error { // this policy may load later
		return errors.Join(set("10.0.0.1/24", "fd00::1/64"), deniedWith(set("10.0.0.1/24"), "may not remove an address"))
	})
}

// Helm refuses to install an object that exists, so the chart must omit another installer's CRD.
func TestChartOmitsForeignClaimCRD(t *testing.T) {
	cp := lab.Cluster(t)
	if _, err := cp.Kubectl(t.Context(), "", "apply", "--filename=../../../deploy/ipam/crd-ipamclaims.yaml"); err != nil {
		t.Fatal(err)
	}
	for mode, want := range map[string]bool{"client": true, "server": false} {
		out, err := cp.Helm(t.Context(), "template", "weft", "deploy/helm/weft", "--set=ipam.enabled=true", "--kube-version=1.34.0", "--take-ownership", "--dry-run="+mode)
		if err != nil || strings.Contains(out, "name: ipamclaims.k8s.cni.cncf.io") != want {
			t.Errorf("--dry-run=%s: want the CRD: %t; error: %v", mode, want, err)
		}
	}
}
