// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package realistic

import (
	"encoding/json"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

func TestObjectsHaveTheirDocumentedSizes(t *testing.T) {
	c := Cluster{Pods: 1, Network: "default/data"}
	for object, want := range map[metav1.Object]int{Pod(c.Pod(0)): 14000, Node(&corev1.Node{}): 13000, Service(c.NetworkService("a")): 1300} {
		text, err := json.Marshal(object)
		if err != nil {
			t.Fatal(err)
		}
		if got := len(text); got < want || got > want*12/10 {
			t.Errorf("a %T has %d bytes, want %d or a fifth more", object, got, want)
		}
	}
}
