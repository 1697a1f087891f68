// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package conformance_test

import (
	"testing"

	. "github.com/weftnet/weft/test/conformance"
)

const (
	checkpoint = "kubelet/device-plugins/kubelet_internal_checkpoint"
	infoOf0    = `{"type":"pci","version":"1.1.0","pci":{"pci-address":"0000:03:02.0"}}`
	vf         = `{"cniVersion":"1.0.0","type":"pb","capabilities":{"deviceID":true,"CNIDeviceInfoFile":true}}`
)

// devicesOf returns a kubelet checkpoint with the given JSON for DeviceIDs.
func devicesOf(ids string) string {
	return `{"Data":{"PodDeviceEntries":[{"PodUID":"uid-1","ContainerName":"c","ResourceName":"ex.com/vf","DeviceIDs":` + ids +
		`,"AllocResp":""}],"RegisteredDevices":{"ex.com/vf":["0000:03:02.0","0000:03:02.1"]}},"Checksum":1}`
}

// delegateInputs covers the arguments and devices that delegates receive.
func delegateInputs() []testCase {
	device := func(number, variant, ids, annotation string, s ...step) testCase {
		return testCase{
			number: number, variant: variant, nads: map[string]string{"default/vf": vf}, resources: map[string]string{"default/vf": "ex.com/vf"},
			files: map[string]string{checkpoint: devicesOf(ids)}, networks: &annotation, steps: s,
			conf: `"kubeletDir":"$DIR/kubelet"`,
		}
	}
	two := step{
		verb: "ADD", calls: []string{ok1, "pb ADD net1", "pb ADD net2"},
		gets: map[string]string{"pb ADD net1 deviceID": `"0000:03:02.0"`, "pb ADD net2 deviceID": `"0000:03:02.1"`},
	}

	b30 := device("B30", "", `{"0":["0000:03:02.0"],"1":["0000:03:02.1"]}`, "vf,vf,vf", withEvent(refused("ex.com/vf", "has 2 for 3 networks")))
	b30.multus = "attaches the third without a device"
	b32 := device("B32", "", `["0000:03:02.1","0000:03:02.0"]`, "vf,vf", two)
	b32.multus = "cannot read the older form"

	b35 := device("B35", "", `{"0":["0000:03:02.0"]}`, "vf", step{
		verb: "ADD", calls: []string{ok1, "pb ADD net1"},
		gets:   map[string]string{"pb ADD net1 runtimeConfig": `{"CNIDeviceInfoFile":"$DIR/devinfo/cni/default-vf-cid1_net1","deviceID":"0000:03:02.0"}`},
		status: `[{"name":"defnet","default":true},{"name":"default/vf","device-info":` + infoOf0 + `}]`,
	}, step{verb: "DEL", calls: []string{"pb DEL net1", "pa DEL eth0"}, also: func(t *testing.T, r *Rig, _ Outcome) {
		t.Helper()
		if left := r.Left(); len(left) > 0 {
			t.Errorf("left after DEL: %v", left)
		}
	}})
	b35.files["devinfo/dp/ex.com-vf-0000:03:02.0-device.json"] = infoOf0

	unrequested := device("B30", "device not requested", `[]`, "vf", withEvent(refused("ex.com/vf", "has 0 for 1 networks")))
	unrequested.files[checkpoint] = `{"Data":{"RegisteredDevices":{"ex.com/vf":["0000:03:02.0"]}}}`
	unrequested.multus = "attaches without a device"

	marker := device("B30", "scheduling-only resource", `[]`, "vf", step{
		verb: "ADD", calls: []string{ok1, "pb ADD net1"}, gets: map[string]string{"pb ADD net1 deviceID": ""},
	})
	marker.resources["default/vf"] = "bridge.network.kubevirt.io/br2"

	moved := device("B29", "devicePluginDir", `[]`, "vf,vf", two)
	moved.conf, moved.multus = `"devicePluginDir":"$DIR/dp"`, "always reads /var/lib/kubelet/device-plugins"
	moved.files = map[string]string{"dp/kubelet_internal_checkpoint": devicesOf(`{"0":["0000:03:02.0","0000:03:02.1"]}`)}

	caps := map[string]string{"default/neta": `{"cniVersion":"1.0.0","type":"pb","capabilities":{"portMappings":true}}`}
	return []testCase{
		{
			number: "B27", nads: caps, networks: new("neta"),
			conf: `"capabilities":{"portMappings":true},"runtimeConfig":{"portMappings":[{"hostPort":8080,"containerPort":80,"protocol":"tcp"}]},` +
				`"delegates":[{"cniVersion":"1.0.0","name":"defnet","type":"pa","capabilities":{"portMappings":true}}]`,
			steps: []step{{
				verb: "ADD", calls: []string{ok1, "pb ADD net1"},
				gets: map[string]string{
					"pa ADD eth0 runtimeConfig": `{"portMappings":[{"hostPort":8080,"containerPort":80,"protocol":"tcp"}]}`,
					"pb ADD net1 runtimeConfig": "",
				},
			}},
			multus: "gives the pod's host ports to pb as well",
		},
		{
			number: "B28", networks: new("neta"), steps: []step{{
				verb: "ADD", env: []string{"CNI_ARGS=" + Args("default", "pod-a", "uid-1") + ";FOO=a=b;"}, calls: []string{ok1, "pb ADD net1"},
				gets: map[string]string{
					"pa ADD eth0 CNI_ARGS": Args("default", "pod-a", "uid-1") + ";FOO=a=b",
					"pb ADD net1 CNI_ARGS": Args("default", "pod-a", "uid-1") + ";FOO=a=b",
				},
			}},
			multus: "thick: drops FOO, refuses the value and the last semicolon; thin: gives every pair twice",
		},
		device("B29", "", `{"1":["0000:03:02.1"],"0":["0000:03:02.0"]}`, "vf,vf", two, step{
			do: "the same again", verb: "ADD", calls: []string{}, requests: &[]string{},
		}),
		moved, b30, unrequested, marker, b32, claims(), claimMismatch(), extendedMismatch(), b35,
	}
}

// claimObjects returns a claim for a VF and for a GPU without CNI attributes.
func claimObjects(resource string) string {
	return `
apiVersion: resource.k8s.io/v1
kind: ResourceClaim
metadata: {namespace: default, name: claim-a, uid: claim-uid}
status:
  reservedFor: [{resource: pods, name: pod-a, uid: uid-1}]
  allocation:
    devices:
      results:
      - {request: gpu, driver: gpu.ex.com, pool: node-a, device: gpu-0}
      - {request: vf, driver: vf.ex.com, pool: node-a, device: vf-0}
---
apiVersion: resource.k8s.io/v1
kind: ResourceSlice
metadata: {name: node-a-gpu}
spec:
  driver: gpu.ex.com
  nodeName: node-a
  pool: {name: node-a, generation: 1, resourceSliceCount: 1}
  devices: [{name: gpu-0, attributes: {model: {string: big}}}]
---
apiVersion: resource.k8s.io/v1
kind: ResourceSlice
metadata: {name: node-a-vf}
spec:
  driver: vf.ex.com
  nodeName: node-a
  pool: {name: node-a, generation: 1, resourceSliceCount: 1}
  devices:
  - name: vf-0
    attributes:
      k8s.cni.cncf.io/deviceID: {string: "0000:03:02.0"}
      k8s.cni.cncf.io/resourceName: {string: ` + resource + `}
`
}

func claims() testCase {
	return testCase{
		number: "B34", only: Kubeconfig, networks: new("vf"), objects: claimObjects("ex.com/vf"),
		nads: map[string]string{"default/vf": vf}, resources: map[string]string{"default/vf": "ex.com/vf"},
		pod: `{"spec":{"nodeName":"node-a","resourceClaims":[{"name":"net","resourceClaimTemplateName":"net"}]},` +
			`"status":{"resourceClaimStatuses":[{"name":"net","resourceClaimName":"claim-a"}]}}`,
		steps: []step{{
			verb:  "ADD",
			calls: []string{ok1, "pb ADD net1"},
			gets:  map[string]string{"pb ADD net1 deviceID": `"0000:03:02.0"`},
			requests: &[]string{
				"get pods default/pod-a", "get network-attachment-definitions default/vf", "get resourceclaims default/claim-a",
				"list resourceslices", "patch pods/status default/pod-a",
			},
		}},
	}
}

func claimMismatch() testCase {
	c := claims()
	c.variant = "resourceName that no claim provides"
	c.resources = map[string]string{"default/vf": "single-gpu"}
	c.steps = []step{{
		verb:  "ADD",
		calls: []string{ok1, "pb ADD net1"},
		gets:  map[string]string{"pb ADD net1 deviceID": ""},
		warn:  "gets no device",
		event: "QuestionableNetworks",
	}}
	c.multus = "the same, without a warning"
	return c
}

func extendedMismatch() testCase {
	c := claims()
	c.variant = "extended resource, another name"
	c.pod = `{"spec":{"nodeName":"node-a"},"status":{"extendedResourceClaimStatus":{"resourceClaimName":"claim-a",` +
		`"requestMappings":[{"containerName":"c","resourceName":"ex.com/other","requestName":"vf"}]}}}`
	c.steps = []step{withEvent(refused("device vf.ex.com/node-a/vf-0", "ex.com/other", "ex.com/vf"))}
	return c
}
