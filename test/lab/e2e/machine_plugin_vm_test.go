// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package e2e_test

import (
	"encoding/json"
	"strings"
	"testing"

	"sigs.k8s.io/yaml"

	"github.com/weftnet/weft/test/lab/vmi"
	"github.com/weftnet/weft/test/manual"
)

// sriovVM is the KubeVirt guide's VM with the SR-IOV binding.
type sriovVM struct {
	resource pluginResource
	nad      string
	instance string // the manifest of its VMI
	networks string // KubeVirt's annotation of its launcher
}

// readSRIOVVM compiles a part of KubeVirt, so call it before a VM needs the CPU.
func readSRIOVVM(t *testing.T, namespace string) (v sriovVM) {
	t.Helper()
	succeeds(t, json.Unmarshal([]byte(manual.Code(t, "guides/kubevirt.md", `"drivers"`)), &v.resource))
	nad, manifest, _ := strings.Cut(manual.Code(t, "guides/kubevirt.md", "sriov: {}"), "---\n")
	var vm struct {
		Spec struct {
			Template struct{ Spec json.RawMessage }
		}
	}
	succeeds(t, yaml.Unmarshal([]byte(manifest), &vm))
	v.nad = nad
	v.instance = "metadata: {name: fast, namespace: " + namespace + "}\nspec: " + string(vm.Spec.Template.Spec)
	v.networks = vmi.Annotations(t, v.instance, nil)[networksAnnotation]
	return v
}

// passesAVFToALauncher starts the VM's launcher with one VF, and beside it a migration's target with another. KubeVirt's
// code must find each pod's own VF. Plain pods play the launchers, and no guest boots.
func (r *pluginRig) passesAVFToALauncher(vfs []string) {
	for _, vf := range vfs {
		r.vm.on(driverctl + replaced(r.t, manual.Code(r.t, "guides/kubevirt.md", "driverctl"), "0000:03:02.0", vf))
	}
	r.offer(r.sriovVM.resource, vfs...)
	r.pipe(r.sriovVM.nad, "kubectl apply -f -")
	launchers := []string{"source", "target"}
	for _, name := range launchers {
		r.create(name, r.sriovVM.networks, withVF(r.sriovVM.resource.ResourceName))
		pod := r.running(name)
		allocated := strings.TrimSpace(r.exec(name, "sh", "-c", "echo ${PCIDEVICE_INTEL_COM_VM_VFS:?}"))
		has(r.t, vmi.Annotations(r.t, r.sriovVM.instance, pod)["kubevirt.io/network-info"], `"network":"vf"`, allocated)
	}
	r.wantVLAN("100", 2)
	r.remove("source")
	r.wantVLAN("100", 1)
	settings, _ := r.vm.vfs()
	has(r.t, strings.Join(settings, "\n"), "02:00:00:00:64:01")
	r.deletePods()
	r.step("KubeVirt finds the VF of each launcher")
}
