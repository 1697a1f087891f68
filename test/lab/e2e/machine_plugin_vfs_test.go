// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package e2e_test

import (
	"errors"
	"maps"
	"strings"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"

	"github.com/weftnet/weft/test/lab"
	"github.com/weftnet/weft/test/manual"
)

// keepsDeviceInfo restarts the device plugins and the agent under a running pod.
func (r *pluginRig) keepsDeviceInfo(pod string, offered [][]string) {
	before := r.reportedDevices(pod)
	const files = "ls /var/run/k8s.cni.cncf.io/devinfo/dp"
	has(r.t, r.vm.on(files), before["net1"], before["net2"])
	r.offer(pluginResource{"sriov_a"}, offered[0]...)
	r.offer(pluginResource{"sriov_b"}, offered[1]...)
	r.wait("the device plugins to delete their files", func() error {
		if left := r.vm.on(files); strings.Contains(left, "sriov_") {
			return errors.New(left)
		}
		return nil
	})
	r.deleteAgent()
	r.kubectl("annotate", "pod", pod, statusAnnotation+"-") // the new agent must write it
	r.reportedAddress(pod, "bond0")
	if got := r.reportedDevices(pod); !maps.Equal(got, before) {
		r.t.Errorf("after the restarts, device-info has %v, want %v", got, before)
	}
	r.step("device-info has outlasted its files")
}

// vfNetwork creates a sriov NAD for a resource. Its router is the control plane, once that has lab.DataAddress.
func (r *pluginRig) vfNetwork(name, resourceName, keys string) {
	r.t.Helper()
	r.nad(name, `{"cniVersion":"1.0.0","type":"sriov",`+keys+`"ipam":{"type":"weft-ipam","network_name":"vfs",
		"range":"192.0.2.100-192.0.2.199/24","gateway":"`+lab.DataAddress+`"}}`)
	r.kubectl("annotate", "net-attach-def", name, "k8s.v1.cni.cncf.io/resourceName=intel.com/"+resourceName)
}

// withVF also gives the pod a grace period, so that it stays until its DEL has succeeded.
func withVF(resourceName string) func(*corev1.Pod) {
	return func(pod *corev1.Pod) {
		withGracePeriod(pod)
		pod.Spec.Containers[0].Resources.Limits = corev1.ResourceList{corev1.ResourceName("intel.com/" + resourceName): resource.MustParse("1")}
	}
}

// wantVLAN requires a number of VFs on a VLAN, according to their PF.
func (r *pluginRig) wantVLAN(vlan string, count int) {
	r.t.Helper()
	if vfs, _ := r.vm.vfs(); strings.Count(strings.Join(vfs, "\n"), "vlan "+vlan) != count {
		r.t.Errorf("the VFs are %q, want %d on VLAN %s", vfs, count, vlan)
	}
}

// checksAnUntaggedNetwork starts with VFs that an earlier pod has left on a VLAN. Only the guide's "vlan": 0 takes
// them off it.
func (r *pluginRig) checksAnUntaggedNetwork() {
	has(r.t, manual.Prose(r.t, "guides/sriov.md", "Use the SR-IOV device plugin"), `"vlan": 0`)
	setVLAN := func(vlan string) {
		r.vm.on("for vf in 0 1; do /usr/bin/ip link set " + lab.PF + " vf $vf vlan " + vlan + "; done")
	}
	setVLAN("400")
	defer setVLAN("0")
	succeeds(r.t, r.cp.Script(r.t.Context(), "ip address add "+lab.DataAddress+"/24 dev data0"))
	r.t.Cleanup(func() { succeeds(r.t, r.cp.Script(r.ctx(), "ip address flush dev data0")) })
	r.vfNetwork("omitted", "sriov_a", "")
	r.vfNetwork("untagged", "sriov_a", `"vlan":0,`)
	r.create("heir", "omitted", withVF("sriov_a"))
	r.running("heir")
	r.wantVLAN("400", 2)
	has(r.t, r.run("weft check network untagged --timeout=5m"), "its gateway "+lab.DataAddress+" answers")
	r.deletePods()
}

// deletesVFPodsAtOnce includes a pod whose VF is bound to vfio-pci.
func (r *pluginRig) deletesVFPodsAtOnce(offered [][]string) {
	r.vm.on(driverctl + "driverctl set-override " + offered[1][1] + " vfio-pci")
	r.offer(pluginResource{"sriov_b"}, offered[1][0])
	r.offer(pluginResource{"vfio"}, offered[1][1])
	r.vfNetwork("vfio", "vfio", `"vlan":100,`)
	r.create("first", "sriov-net", withVF("sriov_a"))
	r.create("second", "sriov-net", withVF("sriov_a"))
	r.create("third", "port-b", withVF("sriov_b"))
	r.create("dpdk", "vfio", withVF("vfio"))
	r.running("first", "second", "third", "dpdk")
	r.wantVLAN("100", 4)
	if out := r.run("weft explain pod dpdk"); strings.Contains(out, "check network") {
		r.t.Errorf("want no check network for a VF without a link, got:\n%s", out)
	}
	r.deletePods()
	r.wantVLAN("100", 0)
	r.healthy()
	if warnings := r.kubectl("get", "events", "--field-selector=reason=FailedKillPod"); warnings != "" {
		r.t.Errorf("want every first DEL to succeed, got:\n%s", warnings)
	}
	r.step("four pods with VFs have stopped without a warning")
}

// collectsAnOrphanedVF makes a runtime's GC call for a sandbox whose DEL never came.
func (r *pluginRig) collectsAnOrphanedVF() {
	r.vfNetwork("last", "sriov_b", `"vlan":0,`) // one VF is left of that resource
	// The kubelet allocates the VF, and then waits for the volume instead of creating a sandbox.
	pod := r.create("orphan", "last", withVF("sriov_b"), func(pod *corev1.Pod) {
		pod.Spec.Volumes = []corev1.Volume{{Name: "absent", Secret: &corev1.SecretVolumeSource{SecretName: "absent"}}}
		pod.Spec.Containers[0].VolumeMounts = []corev1.VolumeMount{{Name: "absent", MountPath: "/absent"}}
	})
	r.kubeletEvent("orphan", "absent")
	r.createOrphan(pod)
	r.wait("GC to collect the orphan", func() error {
		r.vm.on(`sed 's|"cniVersion":"[0-9.]*"|"cniVersion":"1.1.0"|; s|^{|{"cni.dev/valid-attachments":[],|' /tmp/orphan.json |
			CNI_COMMAND=GC CNI_PATH=/opt/cni/bin /opt/cni/bin/weft-cni >&2`)
		if left := r.orphanFiles(); left != "" {
			return errors.New(left)
		}
		return nil
	})
	r.waitForNoLeases()
	r.create("next", "last", withVF("sriov_b"))
	r.running("next")
	r.prints("kubectl exec next -- ping -c1 -W5 "+lab.DataAddress, "… 1 packets received …")
	r.deletePods()
}
