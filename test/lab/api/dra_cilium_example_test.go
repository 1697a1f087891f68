// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package api_test

import (
	"bytes"
	"encoding/json"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	resourceapi "k8s.io/api/resource/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"

	"github.com/weftnet/weft/internal/cli/get"
	"github.com/weftnet/weft/test/lab"
	"github.com/weftnet/weft/test/manual"
)

// ciliumExample returns Cilium's example manifests, with the pod's template name corrected.
func ciliumExample(t *testing.T) (nodeConfig, rest string) {
	t.Helper()
	content, err := os.ReadFile("testdata/cilium-example.yaml")
	if err != nil {
		t.Fatal(err)
	}
	fixed := strings.Replace(string(content), "resourceClaimTemplateName: sriov-claim-direct", "resourceClaimTemplateName: sriov-claim", 1)
	nodeConfig, rest, _ = strings.Cut(fixed, "---\n")
	return nodeConfig, rest
}

// The guide shows exactly the manifests that are tested here.
func TestDRAPage(t *testing.T) {
	blocks := manual.Page(t, "guides/dra.md").Blocks
	config, rest := ciliumExample(t)
	for _, object := range append([]string{config}, strings.Split(rest, "---\n")...) {
		if !slices.ContainsFunc(blocks, func(b manual.Block) bool { return strings.Contains(b.Text, strings.TrimSpace(object)) }) {
			t.Errorf("the page does not show\n%s", object)
		}
	}
}

// The guide's walk-through: publish, schedule, prepare, inspect and release.
func TestDRACiliumExample(t *testing.T) {
	kube := draCluster(t)
	n := startNode(t, kube, "worker-node-1")
	config, objects := ciliumExample(t)
	lab.Apply(t, config)
	n.configured()
	n.offers("0000-03-10-0", "0000-03-10-2", "0000-03-10-4", "0000-03-10-6")
	wantExampleAttributes(t, n)
	before := n.host.Snapshot()

	ns := lab.Namespace(t)
	lab.Apply(t, objects, "--namespace="+ns)
	claim, node := bound(t, kube, ns, "dpdk-app")
	if node != n.name {
		t.Fatalf("the pod is on %q", node)
	}
	for range 2 { // the kubelet may ask again
		if err := n.prepare(claim); err != nil {
			t.Fatal(err)
		}
	}
	device := claim.Status.Allocation.Devices.Results[0].Device
	prepared := claimOf(t, kube, ns, claim.Name)
	wantExampleStatus(t, n, prepared, device)
	if got := n.host.Snapshot()["vf "+pciOf(device)]; !strings.Contains(got, "vlan=1001 ") {
		t.Errorf("the VF is %s", got)
	}
	wantExampleTables(t, n, prepared, device)
	if err := n.prepare(claim); err != nil {
		t.Fatal(err)
	}
	if again := claimOf(t, kube, ns, claim.Name); again.ResourceVersion != prepared.ResourceVersion {
		t.Errorf("a repeated Prepare wrote (-before +after):\n%s", cmp.Diff(prepared, again))
	}
	for range 2 {
		n.unprepare(claim)
	}
	if d := cmp.Diff(before, n.host.Snapshot()); d != "" {
		t.Errorf("the host (-before +after):\n%s", d)
	}
}

func pciOf(device string) string {
	parts := strings.Split(device, "-")
	return parts[0] + ":" + parts[1] + ":" + parts[2] + "." + parts[3]
}

// wantExampleAttributes checks the slice and one of its devices.
func wantExampleAttributes(t *testing.T, n *draNode) {
	t.Helper()
	all := n.slices()
	require.Len(t, all, 1)

	spec := all[0].Spec
	assert.Equal(t, draDriver, spec.Driver)
	assert.Equal(t, n.name+"/sriov-pool", spec.Pool.Name)
	assert.EqualValues(t, 1, spec.Pool.ResourceSliceCount)
	require.NotNil(t, spec.NodeName)
	assert.Equal(t, n.name, *spec.NodeName)
	owners := all[0].OwnerReferences
	require.Len(t, owners, 1)
	assert.Equal(t, "Node", owners[0].Kind)
	assert.Equal(t, n.name, owners[0].Name)

	text := func(s string) resourceapi.DeviceAttribute { return resourceapi.DeviceAttribute{StringValue: &s} }
	want := map[resourceapi.QualifiedName]resourceapi.DeviceAttribute{
		"pool": text("sriov-pool"), "deviceManager": text("sr-iov"), "driver": text("mlx5_corevf"), "vendor": text("0x15b3"), "deviceID": text("0x10ca"),
		"pfName": text("ens1f0"), "kernelIfName": text("ens1f0v0"), "resource.kubernetes.io/pciBusID": text("0000:03:10.0"),
		"resource.kubernetes.io/pcieRoot": text("pci0000:00"), "vfID": {IntValue: new(int64(0))}, "pfPciAddress": text("0000:03:00.0"),
		"k8s.cni.cncf.io/deviceID": text("0000:03:10.0"), "k8s.cni.cncf.io/resourceName": text(draDriver + "/sriov-pool"),
		"rdma": {BoolValue: new(false)},
	}
	for _, d := range spec.Devices {
		if d.Name == "0000-03-10-0" {
			assert.Equal(t, want, d.Attributes, "attributes")
		}
	}
}

// wantExampleStatus checks the driver's entry in the claim's status.devices.
func wantExampleStatus(t *testing.T, n *draNode, claim *resourceapi.ResourceClaim, device string) {
	t.Helper()
	index := map[string]string{"0": "0", "2": "1", "4": "2", "6": "3"}[device[len(device)-1:]]
	var mac string
	for name, link := range n.host.Snapshot() {
		if name == "link host ens1f0v"+index {
			_, mac, _ = strings.Cut(link, "mac=")
			mac, _, _ = strings.Cut(mac, " ")
		}
	}
	want := []resourceapi.AllocatedDeviceStatus{{
		Driver:     draDriver,
		Pool:       n.name + "/sriov-pool",
		Device:     device,
		Conditions: []metav1.Condition{{Type: "Ready", Status: metav1.ConditionTrue, Reason: "Ready", Message: "Device is ready", ObservedGeneration: claim.Generation}},
		Data: &runtime.RawExtension{Raw: []byte(`{"Manager":"sr-iov","Dev":{"Addr":"` + pciOf(device) + `","Driver":"mlx5_corevf","Vendor":"0x15b3","DeviceID":"0x10ca",` +
			`"PFName":"ens1f0","VFID":` + index + `,"KernelIfaceName":"ens1f0v` + index + `"},"Config":{"podIfName":"sriov0","vlan":1001}}`)},
		NetworkData: &resourceapi.NetworkDeviceData{InterfaceName: "sriov0", HardwareAddress: mac},
	}}
	sameJSON := cmp.Transformer("json", func(r runtime.RawExtension) (v map[string]any) {
		if err := json.Unmarshal(r.Raw, &v); err != nil {
			t.Error(err)
		}
		delete(v, "Saved") // Weft's addition to Cilium's format; TestDRARestart restores from it
		return v
	})
	if d := cmp.Diff(want, claim.Status.Devices, sameJSON, cmpopts.IgnoreFields(metav1.Condition{}, "LastTransitionTime")); d != "" {
		t.Errorf("status (-want +got):\n%s", d)
	}
}

// wantExampleTables checks the table dump with Cilium's documented jq command.
func wantExampleTables(t *testing.T, n *draNode, claim *resourceapi.ResourceClaim, device string) {
	t.Helper()
	program, err := os.ReadFile("../../../internal/dra/state/testdata/cilium-example.jq")
	if err != nil {
		t.Fatal(err)
	}
	var tables bytes.Buffer
	if err := get.StateDB(t.Context(), n.debug(), &tables); err != nil {
		t.Fatal(err)
	}

	cmd := exec.CommandContext(t.Context(), "jq", string(program))
	cmd.Stdin = &tables
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("jq: %v\n%s", err, out)
	}

	var got struct{ Inventory, Allocations []map[string]any }
	if err := json.Unmarshal(out, &got); err != nil {
		t.Fatal(err)
	}
	if len(got.Inventory) != 4 || got.Inventory[0]["Name"] != "0000-03-10-0" || got.Inventory[0]["Manager"] != "sr-iov" {
		t.Errorf("inventory %v", got.Inventory)
	}
	want := []map[string]any{{
		"DeviceName": device, "Manager": "sr-iov", "Pool": "sriov-pool", "PodUID": string(claim.Status.ReservedFor[0].UID), "ClaimUID": string(claim.UID),
		"Config": map[string]any{"podIfName": "sriov0", "vlan": 1001.0},
	}}
	if d := cmp.Diff(want, got.Allocations); d != "" {
		t.Errorf("allocations (-want +got):\n%s", d)
	}
}
