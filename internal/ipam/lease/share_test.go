// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package lease

import (
	"context"
	"encoding/json"
	"net/netip"
	"testing"
	"time"

	"github.com/weftnet/weft/internal/kube/rest"
)

func TestAddressOutsideRangesBelongsToOneWorkload(t *testing.T) {
	w, r := newScene(t), outside(sparse, onlyAddr)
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

func TestPickedAddressIsNotSharedWithinWorkload(t *testing.T) {
	w := newScene(t)
	w.add(w.a, w.deployed("web"), one)
	w.addWants(ErrInUse, w.b, w.deployed("web"), outside(request(), onlyAddr))
	w.addWants(ErrInUse, w.b, w.deployed("web"), asking(one, onlyAddr))
}

func TestDeploymentWithImportedAddressRollsOut(t *testing.T) {
	w := newScene(t)
	old := w.importPod(w.a, onlyAddr)
	old.workload, w.pods[old.Pod.Name] = "web", Pod{UID: old.Pod.UID, Workload: "web"}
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
