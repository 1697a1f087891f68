// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package api_test

import (
	"encoding/json"
	"strings"
	"testing"

	resourceapi "k8s.io/api/resource/v1"
	"sigs.k8s.io/yaml"

	"github.com/weftnet/weft/internal/host/pci"
	"github.com/weftnet/weft/test/lab"
	"github.com/weftnet/weft/test/manual"
)

// The guide's templates get a VF of the PF that they name, and a VF on the PCIe root of their GPU.
func TestDRAGuideChoosesVFs(t *testing.T) {
	kube := draCluster(t)
	ns := lab.Namespace(t)
	n := newNode(t, kube, "two-port-node") // ens1f0 sorts first, and its root has no GPU
	n.host.AddPF("0000:31:00.0", "ens1f1", 8)
	n.host.ChangeFunction("0000:31:00.0", func(f *pci.Function) { f.PCIeRoot = rootOf(4) })
	n.start()
	var config struct{ Spec json.RawMessage }
	noError(t, yaml.Unmarshal([]byte(manual.Code(t, "guides/dra.md", "ifName: ens1f1")), &config))
	n.configure(string(config.Spec))
	n.offers("0000-03-10-0", "0000-03-10-2", "0000-03-10-4", "0000-03-10-6", "0000-31-10-0", "0000-31-10-2", "0000-31-10-4", "0000-31-10-6")
	n.addGPUs(ns)
	n.applyUntilEnd(ns, strings.Join([]string{
		manual.Code(t, "guides/dra.md", "kind: DeviceClass"),
		manual.Code(t, "guides/dra.md", "name: second-port"),
		strings.Replace(manual.Code(t, "guides/dra.md", "name: dpdk-app"), "sriov-claim", "second-port", 1),
		manual.Code(t, "guides/rdma.md", "name: gpu-app"),
	}, "---\n"))

	for pod, devices := range map[string]int{"dpdk-app": 1, "gpu-app": 2} {
		claim, _ := bound(t, kube, ns, pod)
		given := n.allocated(claim)
		if pf := *given["net"].Attributes["pfName"].StringValue; pf != "ens1f1" || len(given) != devices {
			t.Errorf("pod %s has %d devices and a VF of %s, want %d and ens1f1", pod, len(given), pf, devices)
		}
		for _, device := range given {
			if root := *device.Attributes["resource.kubernetes.io/pcieRoot"].StringValue; root != rootOf(4) {
				t.Errorf("pod %s has %s on %s, want a device on %s", pod, device.Name, root, rootOf(4))
			}
		}
		noError(t, n.prepare(claim))
		n.unprepare(claim)
	}
}

// allocated returns a claim's devices as they are published, by request.
func (n *draNode) allocated(claim *resourceapi.ResourceClaim) map[string]resourceapi.Device {
	n.t.Helper()
	published := map[string]resourceapi.Device{}
	for _, s := range n.slices() {
		for _, d := range s.Spec.Devices {
			published[d.Name] = d
		}
	}
	given := map[string]resourceapi.Device{}
	for _, r := range claim.Status.Allocation.Devices.Results {
		given[r.Request] = published[r.Device]
	}
	return given
}
