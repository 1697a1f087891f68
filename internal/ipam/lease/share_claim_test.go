// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package lease

import (
	"testing"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

func TestClaimOfTheSameNameInAnotherNamespaceKeepsItsAddress(t *testing.T) {
	sc := newScene(t)
	r := withClaim(one, "vm")
	sc.newClaim("vm")
	sc.del(sc.add(sc.a, sc.launcher("first"), r))
	sc.wantLeasesAfter(time.Second, 1)
	theirs := sc.lease(onlyAddr).DeepCopy()
	theirs.Spec.Claim.Namespace = "other"
	sc.mem.put(theirs, false)
	sc.wantAddError(ErrInUse, sc.b, sc.launcher("second"), r)
}

func TestReplicasDoNotShareTheAddressOfOneClaim(t *testing.T) {
	sc := newScene(t)
	r := withClaim(sparse, "web")
	sc.newClaim("web")
	replica := func() Reference {
		ref := sc.barePod()
		sc.pods[ref.Name] = Pod{UID: ref.UID, Controller: metav1.OwnerReference{Kind: "ReplicaSet", UID: "same"}}
		return ref
	}
	sc.add(sc.a, replica(), r)
	sc.wantAddError(ErrInUse, sc.b, replica(), r)
}
