// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package lease

import (
	"testing"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

func TestClaimOfTheSameNameInAnotherNamespaceKeepsItsAddress(t *testing.T) {
	w := newScene(t)
	r := withClaim(one, "vm")
	w.newClaim("vm")
	w.del(w.add(w.a, w.launcher("first"), r))
	w.leasesAfter(time.Second, 1)
	theirs := w.lease(onlyAddr).DeepCopy()
	theirs.Spec.Claim.Namespace = "other"
	w.mem.put(theirs, false)
	w.addWants(ErrInUse, w.b, w.launcher("second"), r)
}

func TestReplicasDoNotShareTheAddressOfOneClaim(t *testing.T) {
	w := newScene(t)
	r := withClaim(sparse, "web")
	w.newClaim("web")
	replica := func() Reference {
		ref := w.barePod()
		w.pods[ref.Name] = Pod{UID: ref.UID, Controller: metav1.OwnerReference{Kind: "ReplicaSet", UID: "same"}}
		return ref
	}
	w.add(w.a, replica(), r)
	w.addWants(ErrInUse, w.b, replica(), r)
}
