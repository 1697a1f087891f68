// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package e2e_test

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	"sigs.k8s.io/yaml"

	"github.com/weftnet/weft/internal/vm/bundle"
	"github.com/weftnet/weft/test/lab"
)

// The claim of examples/cluster/vm-vf.yaml gives a launcher what KubeVirt needs to pass the VF to its guest. A pod
// with the launcher's user stands in for it, and no guest boots.
func TestClaimedVFForVM(t *testing.T) {
	needs(t, vmNode)
	pool, class := exampleDocuments(t, "sriov-pool.yaml")
	claim, vm := exampleDocuments(t, "vm-vf.yaml")
	var objects struct { // the pool has one field, and the VM the other
		Spec struct{ Spec, Template json.RawMessage }
	}
	for _, object := range []string{pool, vm} {
		if err := json.Unmarshal([]byte(object), &objects); err != nil {
			t.Fatal(err)
		}
	}
	r := newMachineRig(t)
	own := r.node
	defer func() { r.node = own }()
	r.node = r.machine
	t.Cleanup(func() {
		if _, err := r.cp.Kubectl(r.ctx(), "", "delete", "--ignore-not-found", "ndnc/"+exampleNode, "deviceclass/vfs.networkdriver.cilium.io"); err != nil {
			t.Error(err)
		}
	})
	// The operator would make this copy of the pool's configuration.
	lab.Apply(t, fmt.Sprintf("apiVersion: cilium.io/v2alpha1\nkind: CiliumNetworkDriverNodeConfig\nmetadata: {name: %s}\nspec: %s\n---\n%s\n---\n%s",
		exampleNode, objects.Spec.Spec, class, claim), "--namespace="+r.ns)
	r.offers(1, "0000-00-14-0", "0000-00-14-2", "0000-00-14-4", "0000-00-14-6")
	_, r.links = r.vfs()

	r.create("launcher", "", claiming(), asClaimingLauncher)
	r.running("launcher")
	address := r.addressForKubeVirt("launcher", vm)
	r.step("KubeVirt would pass %s to the guest", address)
	sysfs := "/sys/bus/pci/devices/" + address
	has(t, r.exec("launcher", "sh", "-ec", "cd "+sysfs+"; exec 3<>/dev/vfio/vfio 4<>/dev/vfio/$(busybox readlink iommu_group | sed 's,.*/,,'); id; ls -l driver"),
		"uid=107", "vfio-pci")

	index, err := strconv.Atoi(strings.TrimSpace(r.on("cd " + sysfs + "/physfn; for f in virtfn*; do if [ $f -ef " + sysfs + " ]; then echo ${f#virtfn}; fi; done")))
	if err != nil {
		t.Fatal(err)
	}
	vfs, _ := r.vfs()
	has(t, vfs[index], "vlan 100,")
	mac := regexp.MustCompile(`(\w\w:){5}\w\w`).FindString(vfs[index])
	has(t, vm, `macaddress: \"`+mac+`\"`) // by which cloud-init finds the VF
	wantReportedVF(t, objects.Spec.Template, mac)
	r.remove("launcher")
	r.waitReleased()
}

// exampleDocuments returns the two objects of a file in examples/cluster as JSON.
func exampleDocuments(t *testing.T, name string) (first, second string) {
	t.Helper()
	check := func(data []byte, err error) string {
		if err != nil {
			t.Fatal(err)
		}
		return string(data)
	}
	first, second, _ = strings.Cut(check(os.ReadFile("../../../examples/cluster/"+name)), "\n---\n")
	return check(yaml.YAMLToJSON([]byte(first))), check(yaml.YAMLToJSON([]byte(second)))
}

// asClaimingLauncher gives a pod the user and claim that virt-controller gives the example's launcher.
func asClaimingLauncher(pod *corev1.Pod) {
	qemu := int64(107)
	pod.Spec.ResourceClaims = []corev1.PodResourceClaim{{Name: "vf", ResourceClaimTemplateName: new("router-vf")}}
	c := &pod.Spec.Containers[0]
	c.Resources.Claims = []corev1.ResourceClaim{{Name: "vf", Request: "net"}}
	c.SecurityContext = &corev1.SecurityContext{
		RunAsUser:                &qemu,
		RunAsGroup:               &qemu,
		AllowPrivilegeEscalation: new(false),
		Capabilities:             &corev1.Capabilities{Drop: []corev1.Capability{"ALL"}},
	}
}

// addressForKubeVirt copies the device metadata as the pod's user, and returns what KubeVirt's reader finds in it.
func (r *machineRig) addressForKubeVirt(pod, vm string) string {
	r.t.Helper()
	run := func(input, program string, args ...string) string {
		cmd := exec.CommandContext(r.t.Context(), program, args...)
		cmd.Stdin = strings.NewReader(input)
		cmd.Stderr = r.t.Output()
		out, err := cmd.Output()
		if err != nil {
			r.t.Fatalf("run %s: %v", cmd, err)
		}
		return strings.TrimSpace(string(out))
	}
	root := r.t.TempDir()
	run(r.exec(pod, "busybox", "tar", "-C", "/", "-cf", "-", "var/run/kubernetes.io"), "tar", "-C", root, "-xf", "-")
	return run(vm, "go", "run", "-C", filepath.Join(r.cp.Root(), "test/kubevirt"), "-trimpath", "./claimed", root)
}

// wantReportedVF checks the status of a VMI whose guest reports a NIC with the VF's MAC.
func wantReportedVF(t *testing.T, vmi []byte, mac string) {
	t.Helper()
	b, err := bundle.Parse(fmt.Appendf(nil, `
vmi: %s
domainXML: <domain><devices><hostdev type='pci'><alias name='ua-dra-hostdevice-fast'/></hostdev></devices></domain>
guestAgent: [{name: eth1, hardware-address: %q, ip-addresses: [{ip-address: 192.168.100.20}]}]
`, vmi, mac))
	require.NoError(t, err)
	got := b.Replay(false)
	assert.Empty(t, got.Warnings, "with the MAC %s", mac)
	require.Len(t, got.Interfaces, 1, "with the MAC %s", mac)
	assert.Equal(t, "eth1", got.Interfaces[0].InterfaceName, "with the MAC %s", mac)
	assert.Equal(t, "192.168.100.20", got.Interfaces[0].IP, "with the MAC %s", mac)
}
