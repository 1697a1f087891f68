// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package lease

import (
	"context"
	"encoding/json"
	"net/netip"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/weftnet/weft/internal/ipam"
	"github.com/weftnet/weft/internal/kube/rest"
)

func TestAddressOutsideRangesBelongsToOneWorkload(t *testing.T) {
	sc := newScene(t)
	r := outside(sparse, onlyAddr)
	old := sc.add(sc.a, sc.deployed("web"), r)
	sc.wantAddError(ErrFull, sc.b, sc.barePod(), one)
	sc.wantAddError(ErrInUse, sc.b, sc.barePod(), r)
	sc.wantAddError(ErrInUse, sc.b, sc.deployed("shop"), r)
	namesake := sc.deployed("web")
	namesake.Namespace = "other"
	sc.wantAddError(ErrInUse, sc.b, namesake, r)

	next := sc.add(sc.b, sc.deployed("web"), r) // a rolling update
	sc.del(old)
	sc.wantLeasesAfter(time.Second, 2)
	sc.del(next)
	sc.wantLeasesAfter(time.Second, 0)
}

func TestReplicasDoNotShareAddress(t *testing.T) {
	for _, c := range []struct {
		kind, node string // of the second pod
		want       error
	}{
		{"ReplicaSet", "a", ErrInUse}, {"StatefulSet", "b", ErrInUse}, {"DaemonSet", "b", ErrInUse}, {"DaemonSet", "a", nil}, {vmiKind, "b", nil},
	} {
		sc := newScene(t)
		r := outside(request(), onlyAddr)
		pod := func(node string) Reference {
			ref := sc.barePod()
			sc.pods[ref.Name] = Pod{UID: ref.UID, Node: node, Workload: "web", Controller: metav1.OwnerReference{Kind: c.kind, UID: "same"}}
			return ref
		}
		if c.kind == "ReplicaSet" {
			sc.add(sc.a, sc.deployed("web"), r) // a pod of the old revision admits only one of the new
		}
		sc.add(sc.a, pod("a"), r)
		sc.wantAddError(c.want, sc.b, pod(c.node), r)
	}
}

// on returns a request for onlyAddr, outside the ranges of a network that all agents know.
func (sc scene) on(n Network) ipam.Request {
	if sc.segments == nil {
		sc.segments = map[string]string{}
	}
	n.Type = ipam.Type
	sc.segments[n.Name] = n.Segment
	for _, node := range sc.nodes {
		node.agent.SetNetwork(n)
	}
	r := outside(request(), onlyAddr)
	r.Network = n.Name
	return r
}

func TestAddressOutsideRangesIsUniquePerSegment(t *testing.T) {
	sc := newScene(t)
	red := sc.on(Network{Name: "ns/red", Segment: "br1"})
	blue := sc.on(Network{Name: "ns/blue", Segment: "br2"})
	copyOfRed := sc.on(Network{Name: "other/red", Segment: "br1"})
	unknown := outside(request(), onlyAddr)
	first := sc.add(sc.a, sc.deployed("web"), red)
	sc.wantAddError(ErrInUse, sc.b, sc.barePod(), copyOfRed)
	sc.wantAddError(ErrInUse, sc.b, sc.barePod(), unknown)
	second := sc.add(sc.b, sc.deployed("shop"), blue)
	sc.wantAddError(ErrInUse, sc.a, sc.barePod(), blue)
	sc.wantAddError(ErrInUse, sc.a, sc.deployed("web"), blue) // its place on red gives it none on blue
	next := sc.add(sc.a, sc.deployed("shop"), blue)

	sc.del(first)
	sc.wantLeasesAfter(time.Second, 1)
	sc.wantAddError(ErrInUse, sc.a, sc.barePod(), blue)
	sc.wantAddError(ErrFull, sc.a, sc.barePod(), one)
	third := sc.add(sc.a, sc.barePod(), copyOfRed)
	for _, s := range []*sandbox{second, next, third} {
		sc.del(s)
	}
	sc.wantLeasesAfter(time.Second, 0)
}

func TestNetworksThatNameOneLinkInTwoWaysShareNoAddress(t *testing.T) {
	sc := newScene(t)
	byMaster := sc.on(Network{Name: "ns/master", Segment: "eth1"})
	byHostLink := sc.on(Network{Name: "ns/host-link", Segment: "eth*"})
	otherNIC := sc.on(Network{Name: "ns/other", Segment: "eth2"})
	sc.b.agent.cfg.SameWire = func(_ context.Context, first, _ string) bool { return first == byHostLink.Network }
	sc.add(sc.a, sc.barePod(), byMaster)

	sc.wantAddError(ErrInUse, sc.b, sc.barePod(), byHostLink)
	sc.add(sc.b, sc.barePod(), otherNIC)
}

// The lease of a VM or an import is shared, although its address comes from a range.
func TestAddressInRangeIsNotSharedWithOtherSegment(t *testing.T) {
	sc := newScene(t)
	sc.on(Network{Name: one.Network, Segment: "br1", Ranges: one.Ranges})
	sc.importPod(sc.a, onlyAddr)
	sc.wantAddError(ErrInUse, sc.b, sc.barePod(), sc.on(Network{Name: "ns/blue", Segment: "br2"}))
}

func TestPickedAddressIsNotSharedWithinWorkload(t *testing.T) {
	sc := newScene(t)
	sc.add(sc.a, sc.deployed("web"), one)
	sc.wantAddError(ErrInUse, sc.b, sc.deployed("web"), outside(request(), onlyAddr))
	sc.wantAddError(ErrInUse, sc.b, sc.deployed("web"), asking(one, onlyAddr))
}

func TestDeploymentWithImportedAddressRollsOut(t *testing.T) {
	sc := newScene(t)
	old := sc.importPod(sc.a, onlyAddr)
	old.workload = "web"
	sc.pods[old.Pod.Name] = Pod{UID: old.Pod.UID, Workload: "web"}
	for _, n := range sc.nodes[1:3] {
		sc.add(n, sc.deployed("web"), outside(request(), onlyAddr))
	}
}

func TestClaimDoesNotKeepAddressOutsideRanges(t *testing.T) {
	sc := newScene(t)
	first := sc.add(sc.a, sc.replica("web-0"), sticky(outside(sparse, onlyAddr)))
	sc.del(first)
	sc.wantLeasesAfter(time.Second, 1)
	if got := sc.add(sc.b, sc.replica("web-0"), sticky(outside(sparse, netip.MustParseAddr("10.0.0.2")))).addrs; got[0] != first.addrs[0] {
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

func TestAddressOnAnUnknownSegmentIsNotShared(t *testing.T) {
	sc := newScene(t)
	sc.add(sc.a, sc.barePod(), outside(request(), onlyAddr))

	sc.wantAddError(ErrInUse, sc.b, sc.barePod(), sc.on(Network{Name: "ns/blue", Segment: "br2"}))
}

func TestPodMayHaveAnAddressOutsideRangesOnTwoInterfaces(t *testing.T) {
	sc := newScene(t)
	r := outside(request(), onlyAddr)

	s := sc.add(sc.a, sc.barePod(), r, r)

	assert.Equal(t, []netip.Addr{onlyAddr, onlyAddr}, s.addrs)
}
