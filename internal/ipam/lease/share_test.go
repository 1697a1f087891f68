// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package lease

import (
	"context"
	"encoding/json"
	"net/netip"
	"testing"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/weftnet/weft/internal/ipam"
	"github.com/weftnet/weft/internal/kube/rest"
)

func TestAddressOutsideRangesBelongsToOneWorkload(t *testing.T) {
	w := newScene(t)
	r := outside(sparse, onlyAddr)
	old := w.add(w.a, w.deployed("web"), r)
	w.addWants(ErrFull, w.b, w.barePod(), one)
	w.addWants(ErrInUse, w.b, w.barePod(), r)
	w.addWants(ErrInUse, w.b, w.deployed("shop"), r)
	namesake := w.deployed("web")
	namesake.Namespace = "other"
	w.addWants(ErrInUse, w.b, namesake, r)

	next := w.add(w.b, w.deployed("web"), r) // a rolling update
	w.del(old)
	w.leasesAfter(time.Second, 2)
	w.del(next)
	w.leasesAfter(time.Second, 0)
}

func TestReplicasDoNotShareAddress(t *testing.T) {
	for _, c := range []struct {
		kind, node string // of the second pod
		want       error
	}{
		{"ReplicaSet", "a", ErrInUse}, {"StatefulSet", "b", ErrInUse}, {"DaemonSet", "b", ErrInUse}, {"DaemonSet", "a", nil}, {vmiKind, "b", nil},
	} {
		w := newScene(t)
		r := outside(request(), onlyAddr)
		pod := func(node string) Reference {
			ref := w.barePod()
			w.pods[ref.Name] = Pod{UID: ref.UID, Node: node, Workload: "web", Controller: metav1.OwnerReference{Kind: c.kind, UID: "same"}}
			return ref
		}
		if c.kind == "ReplicaSet" {
			w.add(w.a, w.deployed("web"), r) // a pod of the old revision admits only one of the new
		}
		w.add(w.a, pod("a"), r)
		w.addWants(c.want, w.b, pod(c.node), r)
	}
}

// on returns a request for onlyAddr, outside the ranges of a network that all agents know.
func (w scene) on(n Network) ipam.Request {
	if w.segments == nil {
		w.segments = map[string]string{}
	}
	n.Type = ipam.Type
	w.segments[n.Name] = n.Segment
	for _, node := range w.nodes {
		node.agent.SetNetwork(n)
	}
	r := outside(request(), onlyAddr)
	r.Network = n.Name
	return r
}

func TestAddressOutsideRangesIsUniquePerSegment(t *testing.T) {
	w := newScene(t)
	red := w.on(Network{Name: "ns/red", Segment: "br1"})
	blue := w.on(Network{Name: "ns/blue", Segment: "br2"})
	copyOfRed := w.on(Network{Name: "other/red", Segment: "br1"})
	unknown := outside(request(), onlyAddr)
	first := w.add(w.a, w.deployed("web"), red)
	w.addWants(ErrInUse, w.b, w.barePod(), copyOfRed)
	w.addWants(ErrInUse, w.b, w.barePod(), unknown)
	second := w.add(w.b, w.deployed("shop"), blue)
	w.addWants(ErrInUse, w.a, w.barePod(), blue)
	w.addWants(ErrInUse, w.a, w.deployed("web"), blue) // its place on red gives it none on blue
	next := w.add(w.a, w.deployed("shop"), blue)

	w.del(first)
	w.leasesAfter(time.Second, 1)
	w.addWants(ErrInUse, w.a, w.barePod(), blue)
	w.addWants(ErrFull, w.a, w.barePod(), one)
	third := w.add(w.a, w.barePod(), copyOfRed)
	for _, s := range []*sandbox{second, next, third} {
		w.del(s)
	}
	w.leasesAfter(time.Second, 0)
}

// The lease of a VM or an import is shared, although its address comes from a range.
func TestAddressInRangeIsNotSharedWithOtherSegment(t *testing.T) {
	w := newScene(t)
	w.on(Network{Name: one.Network, Segment: "br1", Ranges: one.Ranges})
	w.importPod(w.a, onlyAddr)
	w.addWants(ErrInUse, w.b, w.barePod(), w.on(Network{Name: "ns/blue", Segment: "br2"}))
}

func TestPickedAddressIsNotSharedWithinWorkload(t *testing.T) {
	w := newScene(t)
	w.add(w.a, w.deployed("web"), one)
	w.addWants(ErrInUse, w.b, w.deployed("web"), outside(request(), onlyAddr))
	w.addWants(ErrInUse, w.b, w.deployed("web"), asking(one, onlyAddr))
}

func TestDeploymentWithImportedAddressRollsOut(t *testing.T) {
	w := newScene(t)
	old := w.importPod(w.a, onlyAddr)
	old.workload = "web"
	w.pods[old.Pod.Name] = Pod{UID: old.Pod.UID, Workload: "web"}
	for _, n := range w.nodes[1:3] {
		w.add(n, w.deployed("web"), outside(request(), onlyAddr))
	}
}

func TestClaimDoesNotKeepAddressOutsideRanges(t *testing.T) {
	w := newScene(t)
	first := w.add(w.a, w.replica("web-0"), sticky(outside(sparse, onlyAddr)))
	w.del(first)
	w.leasesAfter(time.Second, 1)
	if got := w.add(w.b, w.replica("web-0"), sticky(outside(sparse, netip.MustParseAddr("10.0.0.2")))).addrs; got[0] != first.addrs[0] {
		t.Errorf("after a change of the requested address, the pod has %s; want %s first", got, first.addrs[0])
	}
}

func TestWorkloadIgnoresTemplateHash(t *testing.T) {
	for metadata, want := range map[string]string{
		`"labels":{"pod-template-hash":"5d8a"},"ownerReferences":[{"controller":true,"kind":"ReplicaSet","name":"web-5d8a"}]`:          "ReplicaSet/web",
		`"labels":{"rollouts-pod-template-hash":"5d8a"},"ownerReferences":[{"controller":true,"kind":"ReplicaSet","name":"web-5d8a"}]`: "ReplicaSet/web",
		`"ownerReferences":[{"controller":true,"kind":"DaemonSet","name":"web-a"}]`:                                                    "DaemonSet/web-a",
		`"labels":{"pod-template-hash":"5d8a"}`: "",
	} {
		read := reader(func(_ context.Context, _ rest.Resource, _, _ string, out any) error {
			return json.Unmarshal([]byte(`{"metadata":{`+metadata+`}}`), out)
		})
		if p, err := read.Pod(t.Context(), "ns", "pod"); err != nil || p.Workload != want {
			t.Errorf("%s: got %q, %v; want %q", metadata, p.Workload, err, want)
		}
	}
}
