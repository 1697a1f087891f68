// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package apiserver_test

import (
	"testing"

	"github.com/weftnet/weft/internal/cni/planner/apiserver"
	"github.com/weftnet/weft/internal/facts"
	"github.com/weftnet/weft/internal/kube/kubetest"
)

func TestLabelMarksMigrationTarget(t *testing.T) {
	s := kubetest.New(t)
	s.Apply("kind: Pod\nmetadata: {name: source, labels: {kubevirt.io: virt-launcher}}\n")
	s.Apply("kind: Pod\nmetadata: {name: target, labels: {" + facts.MigrationLabel + ": job}}\n")
	src, err := apiserver.Open(t.Context(), s.Kubeconfig(nil), t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	defer src.Close()
	for name, want := range map[string]bool{"source": false, "target": true} {
		if pod, err := src.Pod(t.Context(), "default", name); err != nil || pod.MigrationTarget != want {
			t.Errorf("%s: got %+v, %v; want MigrationTarget to be %t", name, pod, err, want)
		}
	}
}
