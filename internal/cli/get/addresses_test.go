// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package get

import (
	"slices"
	"testing"

	corev1 "k8s.io/api/core/v1"

	"github.com/weftnet/weft/internal/cni/plan"
)

func TestSkippedOmitsTheReasonsThatUnseenGives(t *testing.T) {
	var l AddressList
	l.addPod(&corev1.Pod{Namespace: "a", Name: "p", Annotations: map[string]string{plan.StatusAnnotation: "{"}})
	l.skip("other namespaces", "")
	if want := []string{"secondary addresses of pod a/p", "other namespaces"}; !slices.Equal(l.Skipped(), want) {
		t.Errorf("skipped %q, want %q", l.Skipped(), want)
	}
	if want := []string{"secondary addresses of pod a/p: its network-status annotation is invalid", "other namespaces"}; !slices.Equal(l.Unseen, want) {
		t.Errorf("unseen %q, want %q", l.Unseen, want)
	}
}
