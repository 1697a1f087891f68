// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package e2e_test

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	corev1 "k8s.io/api/core/v1"

	"github.com/weftnet/weft/internal/eventually"
	"github.com/weftnet/weft/test/binaries"
	"github.com/weftnet/weft/test/lab"
	"github.com/weftnet/weft/test/lab/vm"
	"github.com/weftnet/weft/test/manual"
)

// Addresses, DPDK and whole NICs on a VM node, with the parameters that the guides show.
func TestWorkloadClaims(t *testing.T) {
	needs(t, vmNode)
	r := newMachineRig(t, "ipam")
	config, objects, _ := ciliumExample(t)
	own := r.node
	defer func() { r.node = own }()
	r.node = r.machine
	t.Cleanup(func() {
		if _, err := r.cp.Kubectl(r.ctx(), "", "delete", "--ignore-not-found", "ndnc/"+exampleNode, "deviceclass/"+sriovClass); err != nil {
			t.Error(err)
		}
	})
	lab.Apply(t, strings.Replace(config, "      filter:", "      allowVFIO: true\n      filter:", 1))
	r.offers(1, "0000-00-14-0", "0000-00-14-2", "0000-00-14-4", "0000-00-14-6")
	_, r.links = r.vfs()
	lab.Apply(t, objects+"---\n"+template("static", sriovClass, claimParameters(t, manual.Section(t, "guides/dra.md", "Addresses")))+template("dpdk", sriovClass, claimParameters(t, manual.Section(t, "guides/dpdk.md", "Claim a VF for DPDK")))+
		template("second", sriovClass, `{podIfName: net2}`)+
		template("peer", sriovClass, `{podIfName: net1, ipv4Addr: 192.0.2.1/24, ipv6Addr: "2001:db8::1/64"}`), "--namespace="+r.ns)
	r.part("addresses", r.staticAddresses)
	r.part("leased addresses", func() { r.leasedAddresses(sriovClass) })
	r.part("two claims of one pool", r.poolVariable)
	r.part("DPDK", r.dpdk)
	r.part("whole NIC", r.wholeNIC)
}

// claimParameters returns the first parameters in a section, as one line of YAML.
func claimParameters(t *testing.T, section manual.Part) string {
	t.Helper()
	for _, block := range section.Blocks {
		if parameters, ok := strings.CutPrefix(block.Text, "parameters:\n"); ok {
			return "{" + strings.ReplaceAll(strings.TrimSpace(parameters), "\n", ",") + "}"
		}
	}
	t.Fatalf("%s has no parameters", section.Name)
	return ""
}

func defaultCapabilities(pod *corev1.Pod) { pod.Spec.Containers[0].SecurityContext = nil }

// podPrints waits until a script succeeds in a pod and prints all the parts.
func (r *machineRig) podPrints(pod, script string, parts ...string) {
	r.t.Helper()
	eventually.NoError(r.t, script, func() error {
		out, err := r.cp.Kubectl(r.ctx(), "", "--namespace="+r.ns, "exec", pod, "--", "sh", "-c", script)
		if err != nil || !containsAll(out, parts) {
			return errors.Join(err, fmt.Errorf("want %q in:\n%s", parts, out))
		}
		return nil
	})
}

func (r *machineRig) staticAddresses() {
	r.create("static", "", claiming("static"), defaultCapabilities)
	r.create("peer", "", claiming("peer"), defaultCapabilities)
	r.running("static", "peer")
	r.podPrints("static", "ip link show net1; ip route; grep . /proc/sys/net/ipv4/conf/*/arp_ignore",
		"mtu 1400", "02:00:00:00:00:10", "198.51.100.0/24 via 192.0.2.1", "net1/arp_ignore:1", "eth0/arp_ignore:0")
	r.podPrints("peer", "ping -c1 -W5 192.0.2.10 && ping -c1 -W5 2001:db8::10")
	if ips := r.kubectl("--namespace="+r.ns, "get", "resourceclaims", "-o", "jsonpath={..networkData.ips}"); !strings.Contains(ips, `["192.0.2.10/24","2001:db8::10/64"]`) {
		r.t.Errorf("networkData.ips: %s", ips)
	}
	r.remove("static", "peer")
	r.waitReleased()
	if links := r.on("/usr/bin/ip link"); strings.Contains(links, "02:00:00:00:00:10") || strings.Contains(links, "mtu 1400") {
		r.t.Errorf("the claim's settings remain:\n%s", links)
	}
}

func (r *machineRig) poolVariable() {
	r.create("router", "", claiming("peer", "second"), defaultCapabilities)
	r.running("router")

	claimed := strings.Fields(r.exec("router", "sh", "-c", "echo ${PCIDEVICE_CLAIM0_NET:?} ${PCIDEVICE_CLAIM1_NET:?}"))
	pool := strings.TrimSpace(r.exec("router", "sh", "-c", "echo $PCIDEVICE_NETWORKDRIVER_CILIUM_IO_SRIOV_POOL"))

	assert.ElementsMatch(r.t, claimed, strings.Split(pool, ","))
	r.remove("router")
	r.waitReleased()
}

// dpdk has dpdk-testpmd answer another pod's pings from a non-privileged container.
func (r *machineRig) dpdk() {
	r.install("dpdk", r.testpmdFiles())
	r.create("peer", "", claiming("peer"), defaultCapabilities)
	r.create("dpdk", "", claiming("dpdk"), func(pod *corev1.Pod) {
		c := &pod.Spec.Containers[0]
		c.SecurityContext.Capabilities.Add = []corev1.Capability{"IPC_LOCK"}
		c.VolumeMounts = []corev1.VolumeMount{{Name: "dpdk", MountPath: "/dpdk", ReadOnly: true}}
		pod.Spec.Volumes = []corev1.Volume{{Name: "dpdk", HostPath: &corev1.HostPathVolumeSource{Path: "/opt/dpdk"}}}
	})
	r.running("peer", "dpdk")
	r.podPrints("dpdk", `ls /dev/vfio/vfio /dev/vhost-net /dev/net/tun && grep -B1 "${PCIDEVICE_CLAIM0_NET:?}" `+
		"/var/run/kubernetes.io/dra-device-attributes/resourceclaimtemplates/claim0/net/*-metadata.json", "resource.kubernetes.io/pciBusID")
	r.exec("dpdk", "sh", "-c", testpmd+" --no-huge -m 128 --no-shconf --no-telemetry -a $PCIDEVICE_NETWORKDRIVER_CILIUM_IO_SRIOV_POOL "+
		"-- --forward-mode=icmpecho --total-num-mbufs=4096 --no-mlockall --stats-period=5 </dev/null >/dev/shm/log 2>&1 &")
	func() {
		defer func() { r.t.Log(r.exec("dpdk", "sh", "-c", "head -n 40 /dev/shm/log; tail -n 14 /dev/shm/log")) }()
		r.podPrints("peer", "ping -c3 -W5 192.0.2.77") // testpmd answers for any address
	}()
	vfio := strings.TrimSpace(r.exec("dpdk", "sh", "-c", "echo $PCIDEVICE_CLAIM0_NET"))
	assert.Equal(r.t, "1", strings.TrimSpace(r.on("cat /sys/bus/pci/devices/"+vfio+"/enable")), "while DPDK has the VF open")
	r.remove("dpdk", "peer")
}

// testpmd runs dpdk-testpmd from a directory /dpdk that has testpmdFiles.
const testpmd = "/dpdk/ld-linux-x86-64.so.2 --library-path /dpdk /dpdk/dpdk-testpmd -d /dpdk/librte_mempool_ring.so -d /dpdk/librte_net_e1000.so"

// testpmdFiles returns the host's dpdk-testpmd, two drivers and their libraries, as vm.Program does.
func (r *rig) testpmdFiles() map[string]string {
	files, err := vm.Program(r.ctx(), "dpdk-testpmd")
	if err != nil {
		binaries.SkipMissing(r.t, "the Debian package dpdk-dev", err)
	}
	for _, from := range maps.Clone(files) {
		if strings.Contains(from, "librte_eal.so") {
			for _, driver := range []string{"librte_mempool_ring.so", "librte_net_e1000.so"} {
				files[driver] = strings.Replace(from, "librte_eal.so", driver, 1)
			}
		}
	}
	return files
}

// install copies files, as vm.Program returns them, into the directory /opt/NAME of the VM.
func (r *machineRig) install(name string, files map[string]string) {
	dir := filepath.Join(r.machine.Logs, name) // the VM can read its log directory
	defer os.RemoveAll(dir)
	for to, from := range files {
		data, err := os.ReadFile(from)
		if err := errors.Join(err, os.MkdirAll(dir, 0o755), os.WriteFile(filepath.Join(dir, filepath.Base(to)), data, 0o755)); err != nil {
			r.t.Fatal(err)
		}
	}
	r.on("cp -r /share/log/" + r.machine.Name + "/" + name + " /opt/")
}

// wholeNIC claims the PF itself, once it has no VFs and is down.
func (r *machineRig) wholeNIC() {
	r.kubectl("patch", "ndnc", exampleNode, "--type=merge", "-p", `{"spec": {"pools": [{"name": "sriov-pool", "filter": {"deviceManagers": ["host-nic"]}}],
"deviceManagerConfigs": {"sriov": null, "hostNIC": {"enabled": true, "ifNames": ["`+lab.PF+`"]}}}}`)
	r.condition("Ready", "False", "has VFs")
	r.on("echo 0 > /sys/class/net/" + lab.PF + "/device/sriov_numvfs")
	r.condition("Ready", "False", "is up")
	r.on("/usr/bin/ip link set " + lab.PF + " down")
	r.offers(1, "nic-"+lab.PF)
	_, r.links = r.vfs()
	state := "cd /sys/class/net/" + lab.PF + " && cat address mtu flags"
	before := r.on(state)
	r.create("nic", "", claiming("static"))
	r.running("nic")
	r.podPrints("nic", "ip link set net1 promisc on && ip address show net1", "192.0.2.10/24", "02:00:00:00:00:10")
	r.remove("nic")
	r.waitReleased()
	if after := r.on(state); after != before {
		r.t.Errorf("the NIC has %q, want %q", after, before)
	}
}
