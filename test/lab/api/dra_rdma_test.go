// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package api_test

import (
	"context"
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/weftnet/weft/internal/eventually"
	"github.com/weftnet/weft/internal/host/pci"
	"github.com/weftnet/weft/test/lab"
)

// A shared pool serves one claim per device without the feature gate, and says so. With the gate it serves
// several, but not on a device that a claim already has for itself.
func TestDRASharedPool(t *testing.T) {
	kube := draCluster(t)
	gate := func(on bool) {
		t.Helper()
		if err := lab.Cluster(t).SetFeatureGates(t.Context(), fmt.Sprint("DRAConsumableCapacity=", on)); err != nil {
			t.Fatal(err)
		}
	}
	n := newNode(t, kube, "gpu-node")
	n.atEnd("the feature gate", func(ctx context.Context) error { return lab.Cluster(t).SetFeatureGates(ctx, "") })
	gate(false)
	adapter := func(i int) pci.RDMAInfo {
		return pci.RDMAInfo{Name: fmt.Sprint("mlx5_", i), PCI: pci.Addr(fmt.Sprint("0000:81:00.", i)), LinkLayer: "InfiniBand", PortState: pci.PortActive, Verbs: fmt.Sprint("uverbs", i)}
	}
	n.host.SetRDMADevices(adapter(0))
	n.start()
	n.configure(`{deviceManagerConfigs: {rdma: {enabled: true}}, pools: [{name: trial, shared: true, filter: {deviceManagers: [rdma]}}]}`)
	eventually.NoError(t, "the status to name the gate", func() error {
		got, err := n.configs().Get(t.Context(), n.name, metav1.GetOptions{})
		if err != nil {
			return err
		}
		if status, _ := json.Marshal(got.Object["status"]); !strings.Contains(string(status), "turn on the feature gate DRAConsumableCapacity") {
			return fmt.Errorf("it says %s", status)
		}
		return nil
	})
	ns := lab.Namespace(t)
	trialClass(t, kube, ns, "[]")
	trialPods(t, ns, "alone")
	alone, _ := bound(t, kube, ns, "alone")
	if err := n.prepare(alone); err != nil {
		t.Fatal(err)
	}

	n.stop()
	gate(true)
	n.host.SetRDMADevices(adapter(0), adapter(1))
	n.start()
	n.offers("rdma-0000-81-00-0", "rdma-0000-81-00-1")
	n.configured()
	trialPods(t, ns, "a", "b")
	for _, pod := range []string{"a", "b"} {
		claim, _ := bound(t, kube, ns, pod)
		if err := n.prepare(claim); err != nil {
			t.Fatal(err)
		}
		if got := claimOf(t, kube, ns, claim.Name).Status.Devices; len(got) != 1 || got[0].Device != "rdma-0000-81-00-1" || got[0].ShareID == nil {
			t.Errorf("pod %s has %+v, want a share of the second device", pod, got)
		}
	}
}
