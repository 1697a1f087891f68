// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package api_test

import (
	"context"
	"fmt"
	"testing"

	"github.com/google/go-cmp/cmp"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/weftnet/weft/internal/host/kernel"
	"github.com/weftnet/weft/internal/host/pci"
	"github.com/weftnet/weft/test/lab"
)

// gpuObjects are another driver's device, and a pod that claims it with a NIC on the same root complex.
const gpuObjects = `
apiVersion: resource.k8s.io/v1
kind: ResourceSlice
metadata: {name: %[1]s-gpu}
spec:
  driver: gpu.example.com
  nodeName: %[1]s
  pool: {name: %[1]s, generation: 1, resourceSliceCount: 1}
  devices: [{name: gpu0, attributes: {resource.kubernetes.io/pcieRoot: {string: "pci0000:80"}}}]
---
apiVersion: resource.k8s.io/v1
kind: DeviceClass
metadata: {name: %[2]s}
spec: {}
---
apiVersion: resource.k8s.io/v1
kind: ResourceClaim
metadata: {name: aligned}
spec:
  devices:
    requests:
    - name: nic
      exactly:
        deviceClassName: %[2]s
        selectors: [{cel: {expression: 'device.driver == "networkdriver.cilium.io" && device.attributes["networkdriver.cilium.io"].rdma'}}]
    - {name: gpu, exactly: {deviceClassName: %[2]s, selectors: [{cel: {expression: 'device.driver == "gpu.example.com"'}}]}}
    constraints: [{matchAttribute: resource.kubernetes.io/pcieRoot}]
---
apiVersion: v1
kind: Pod
metadata: {name: aligned}
spec: {resourceClaims: [{name: devices, resourceClaimName: aligned}], containers: [{name: app, image: app}]}
`

func TestDRASchedulerAlignsAWholeNICWithAGPU(t *testing.T) {
	kube := draCluster(t)
	n := newNode(t, kube, "gpu-node")
	for i, bus := range []string{"40", "80", "c0"} {
		addr := pci.Addr("0000:" + bus + ":01.0")
		name := fmt.Sprint("eth", i+1)
		n.host.AddPF(addr, name, 0)
		n.host.ChangeFunction(addr, func(f *pci.Function) { f.PCIeRoot, f.RDMA = "pci0000:"+bus, fmt.Sprint("mlx5_", i) })
		n.host.ChangeLink(kernel.Namespace{}, name, func(l *kernel.Link) { l.Up = false })
	}
	n.start()
	n.configure(`{deviceManagerConfigs: {hostNIC: {enabled: true, ifNames: [eth1, eth2, eth3]}}, pools: [{name: nics, filter: {}}]}`)
	n.offers("nic-eth1", "nic-eth2", "nic-eth3")

	ns := lab.Namespace(t)
	lab.Apply(t, fmt.Sprintf(gpuObjects, n.name, ns), "--namespace="+ns)
	n.atEnd("the class", func(ctx context.Context) error {
		return kube.ResourceV1().DeviceClasses().Delete(ctx, ns, metav1.DeleteOptions{})
	})

	claim, _ := bound(t, kube, ns, "aligned")
	var got []string
	for _, r := range claim.Status.Allocation.Devices.Results {
		got = append(got, r.Device)
	}
	if diff := cmp.Diff([]string{"nic-eth2", "gpu0"}, got); diff != "" {
		t.Fatalf("allocated devices (-want +got):\n%s", diff)
	}

	if err := n.prepare(claim); err != nil {
		t.Fatal(err)
	}
	n.unprepare(claim)
}
