// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package api_test

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"testing"

	"golang.org/x/sync/errgroup"

	"github.com/weftnet/weft/internal/eventually"
	"github.com/weftnet/weft/internal/ipam"
	"github.com/weftnet/weft/internal/ipam/lease"
	"github.com/weftnet/weft/test/lab"
)

// The simulation's store behaves like the API server.
func TestIPAMStores(t *testing.T) {
	r := newIPAMRig(t)
	ctx := t.Context()

	for _, store := range []lease.Store{r.admin, lease.NewMemory()} {
		t.Logf("%T", store)
		addr := netip.MustParseAddr("fd00::400")
		object := lease.Object("Any space/", "", addr, lease.Holder{Node: "a"})
		refused := func(l *lease.Lease, want error) {
			t.Helper()
			_, err := store.Update(ctx, l)
			r.fails(err, want)
			r.fails(store.Delete(ctx, l), want)
		}

		first, err := store.Create(ctx, object)
		r.must(err)
		_, err = store.Create(ctx, object)
		r.fails(err, lease.ErrExists)
		for near, want := range map[string][]netip.Addr{"fd00::3ff": nil, "fd00::7ff": {addr}, "fd00::800": nil} {
			if got, _, err := store.Block(ctx, "Any space/", netip.MustParseAddr(near)); err != nil || !slices.Equal(got, want) {
				t.Errorf("block of %s: %v, %v; want %v", near, got, err, want)
			}
		}

		first.Spec.Network = "changed"
		second, err := store.Update(ctx, first)
		r.must(err)
		for _, space := range []string{"", "a,b=c"} {
			_, err = store.Create(ctx, lease.Object(space, "changed", addr))
			r.must(err)
		}
		for query, want := range map[[2]string][]string{
			{"changed", ""}: {"Any space/", "a,b=c"}, {"changed", "a,b=c"}: {"", "Any space/"}, {"other", ""}: nil,
		} {
			got, err := store.Spaces(ctx, query[0], query[1])
			if slices.Sort(got); err != nil || !slices.Equal(got, want) {
				t.Errorf("spaces of network %q besides %q: %q, %v; want %q", query[0], query[1], got, err, want)
			}
		}

		refused(first, lease.ErrConflict)
		other := second.DeepCopy()
		other.UID = "other"
		refused(other, lease.ErrConflict)

		r.must(store.Delete(ctx, second))
		r.fails(store.Delete(ctx, second), lease.ErrMissing)
		if _, err = store.Update(ctx, second); err == nil {
			t.Error("an update recreated a deleted lease")
		}
		_, err = store.Get(ctx, object.Name)
		r.fails(err, lease.ErrMissing)
	}

	r.kubectl("create", "--validate=strict", "--filename=../../../internal/ipam/lease/testdata/v1/lease.json")
}

// The agent's role can ask which addresses of a full range were freed.
func TestIPAMFreedAddresses(t *testing.T) {
	r := newIPAMRig(t)
	ctx := t.Context()
	addrs := []netip.Addr{netip.MustParseAddr("10.0.3.255"), netip.MustParseAddr("10.0.4.0"), netip.MustParseAddr("10.0.4.1")}
	full := ipam.Set{{First: addrs[0], Last: addrs[1]}} // in two blocks, and without the third address

	for _, store := range []lease.Store{r.store("a"), lease.NewMemory()} {
		leases := make([]*lease.Lease, len(addrs))
		create := func(i int) (err error) {
			leases[i], err = store.Create(ctx, lease.Object("", "", addrs[i], lease.Holder{Node: "a"}))
			return err
		}
		r.must(errors.Join(create(0), create(1), create(2)))
		_, since, err := store.Block(ctx, "", addrs[0])
		r.must(err)
		freed := func(after string, want ...netip.Addr) {
			t.Helper()
			got, version, err := store.Freed(ctx, "", full, since)
			if err != nil || !slices.Equal(got, want) || version == "" {
				t.Fatalf("%T after %s: freed %v at version %q, %v; want %v", store, after, got, version, err, want)
			}
			since = version
		}

		freed("no change")
		r.must(errors.Join(store.Delete(ctx, leases[0]), create(0), store.Delete(ctx, leases[2])))
		freed("a replacement, and a release outside the range")
		r.must(errors.Join(store.Delete(ctx, leases[1]), store.Delete(ctx, leases[0])))
		freed("two releases", addrs[0], addrs[1])
	}

	if _, _, err := r.store("a").Freed(ctx, "", full, "1"); err == nil {
		t.Error("a version that the server no longer has gave no error")
	}
}

func TestIPAMFillsPoolExactly(t *testing.T) {
	r := newIPAMRig(t)
	const pool = `"range":"10.0.0.1-10.0.3.232/22"`
	req := r.request(pool, "")
	var nodes []*lease.Allocator
	for i := range 10 {
		nodes = append(nodes, r.allocator("node"+strconv.Itoa(i)))
	}
	pod := func(i int) lease.Reference {
		return lease.Reference{Namespace: r.namespace, Name: "web", UID: strconv.Itoa(i)}
	}
	got := make([]string, 1000)
	var g errgroup.Group
	g.SetLimit(50)
	r.requests.Store(0)
	for i := range got {
		g.Go(func() (err error) {
			got[i], err = r.allocate(nodes[i%10], pod(i), req)
			return err
		})
	}
	r.must(g.Wait())
	t.Logf("%d requests for 1,000 addresses", r.requests.Load())
	for addr := netip.MustParseAddr("10.0.0.1"); req.Ranges[0].Contains(addr); addr = addr.Next() {
		if !slices.Contains(got, addr.String()+"/22") {
			t.Fatalf("no pod got %s, so one has a duplicate or an address outside the range", addr)
		}
	}

	_, err := r.allocate(nodes[0], pod(1000), r.request(pool+`,"ipRanges":[{"range":"fd00::/64"}]`, ""))
	r.fails(err, lease.ErrFull)
	r.must(r.count("", 1000)) // it kept no IPv6 address
	r.release(nodes[3], pod(3))
	r.must(r.count("node3", 99))
	r.gets(got[3], nodes[4], pod(1001), req)
}

func TestIPAMClaimOfVM(t *testing.T) {
	r := newIPAMRig(t)
	const vmi = "VirtualMachineInstance"
	a := r.allocator("a")
	b := r.allocator("b")
	req := r.request(`"range":"10.0.0.0/16","ipRanges":[{"range":"fd00::/64"}]`, "vm")
	source := r.pod("source", vmi, "first")
	_, err := r.allocate(a, source, req)
	r.fails(err, lease.ErrClaim)
	claim := r.claim("vm")
	claim.Status = lease.ClaimStatus{IPs: []string{}, OwnerPod: []byte(`{"name":"kept"}`)}
	r.must(r.admin.UpdateClaim(t.Context(), claim))
	r.fails(r.admin.UpdateClaim(t.Context(), claim), lease.ErrConflict)

	addrs, err := r.allocate(a, source, req)
	r.must(err)
	claim, err = r.admin.Claim(t.Context(), r.namespace, "vm")
	if err != nil || strings.Join(claim.Status.IPs, " ") != addrs || string(claim.Status.OwnerPod) != `{"name":"kept"}` {
		t.Fatalf("status %s, %v; want %s and the old ownerPod", claim.Status, err, addrs)
	}

	failed := r.pod("failed-target", vmi, "first")
	r.gets(addrs, b, failed, req)
	r.release(b, failed)
	r.must(r.count("a", 2))
	r.must(r.count("b", 0))

	target := r.pod("target", vmi, "first")
	r.gets(addrs, b, target, req)
	r.release(a, source)
	r.must(r.count("a", 0))

	restarted := r.pod("restarted", vmi, "second")
	_, err = r.allocate(a, restarted, req)
	r.fails(err, lease.ErrInUse)
	r.release(b, target)
	r.must(r.count("", 2))
	r.gets(addrs, a, restarted, req)
}

// The operator runs with only --enable-ipam.
func TestIPAMOperator(t *testing.T) {
	r := newIPAMRig(t)
	const pool, set = `"range":"10.0.0.0/29","sticky":true`, "StatefulSet"
	lab.Apply(t, fmt.Sprintf("---\n"+`{apiVersion: k8s.cni.cncf.io/v1, kind: NetworkAttachmentDefinition, metadata: {namespace: %s, name: data}, spec: {config: %q}}`,
		r.namespace, leaseNetwork(pool)))
	r.node("a", nil)
	r.node("b", nil)
	a := r.allocator("a")
	b := r.allocator("b")
	req := r.request(pool, "")
	add := func(on *lease.Allocator, pod lease.Reference) string {
		t.Helper()
		addr, err := r.allocate(on, pod, req)
		r.must(err)
		return addr
	}
	replica := r.pod("web-0", set, "set")
	gone := r.pod("gone", "Job", "job")
	onLiveNode := r.pod("on-live-node", "Job", "job")
	addr := add(a, replica)
	add(a, gone)
	add(a, r.pod("remaining", "Job", "job"))
	add(b, onLiveNode)
	for _, pod := range []lease.Reference{replica, gone, onLiveNode} {
		r.deletePod(pod)
	}
	claim, err := r.admin.Claim(t.Context(), r.namespace, "web-0.net1")
	if err != nil || len(claim.OwnerReferences) != 1 || claim.OwnerReferences[0].UID != "set" {
		t.Fatalf("owners %v, %v; want the StatefulSet", claim.OwnerReferences, err)
	}
	reason := func(want string) {
		t.Helper()
		l, err := r.admin.Get(t.Context(), lease.Name("", netip.MustParsePrefix(addr).Addr()))
		r.must(err)
		if got, err := lease.Reason(t.Context(), lease.Snapshot(r.admin.Client().List), l); !strings.Contains(got, want) {
			t.Errorf("reason %q, %v; want %q", got, err, want)
		}
	}

	o := operate(t, "--enable-ipam", "--look=200ms", "--lease=30s")
	o.ready()
	metric := func(name, labels string, want float64) {
		t.Helper()
		eventually.True(t, fmt.Sprintf("%s{%s} to be %v", name, labels, want), func() bool { return o.metric("weft_operator_ipam_"+name, labels) == want })
	}
	metric("pool_size", r.namespace, 6)
	metric("pool_used", r.namespace, 4)
	successor := r.pod("web-0", set, "set")
	_, err = r.allocate(b, successor, req)
	r.fails(err, lease.ErrInUse)
	reason("node a is not ready")

	r.kubectl("taint", "node", "a", "node.kubernetes.io/out-of-service=nodeshutdown:NoExecute")
	metric("reclaimed_total", "dead_node", 2)
	metric("pool_used", r.namespace, 3)
	reason("kept by IPAMClaim")
	r.gets(addr, b, successor, req)

	r.release(b, successor)
	r.kubectl("delete", "ipamclaim", "web-0.net1", "--namespace="+r.namespace)
	metric("reclaimed_total", "unclaimed", 1)
	metric("pool_used", r.namespace, 2)
	r.must(r.count("a", 1))
	r.must(r.count("b", 1))
}
