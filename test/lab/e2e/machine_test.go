// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package e2e_test

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/google/go-cmp/cmp"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/weftnet/weft/test/lab"
	"github.com/weftnet/weft/test/lab/image"
)

// exampleNode is the node name used by the network driver's example manifests.
const exampleNode = "worker-node-1"

// machineRig is a rig with an additional VM node that has an SR-IOV NIC.
type machineRig struct {
	*rig
	machine *lab.Node
	links   []string // the VM's links when no device is allocated
}

// newMachineRig enables the network driver and further components, and starts a VM node.
func newMachineRig(t *testing.T, components ...string) *machineRig {
	t.Helper()
	r := newRig(t)
	r.withDriver(components...)
	return r.startMachine(exampleNode)
}

// startMachine adds a VM node until the test ends.
func (r *rig) startMachine(name string) *machineRig {
	r.t.Helper()
	return r.withMachine(r.cp.StartMachine(r.t.Context(), name))
}

// withMachine takes the results of starting a VM node, and removes the node when the test ends.
func (r *rig) withMachine(node *lab.Node, err error) *machineRig {
	r.t.Helper()
	if node != nil {
		r.t.Cleanup(func() {
			if err := node.Remove(r.ctx()); err != nil {
				r.t.Error(err)
			}
		})
	}
	if err != nil {
		r.t.Fatal(err)
	}
	uses(r.t, vmNode)
	r.step("VM %s is ready", node.Name)
	r.timeout = 3 * limit // emulation is about ten times slower
	m := &machineRig{rig: r, machine: node}
	r.t.Cleanup(m.keepMachineLogs)
	return m
}

// part runs a subtest on the shared VM and then verifies that all devices were released.
func (r *machineRig) part(name string, f func()) {
	outer := r.t
	outer.Run(name, func(t *testing.T) {
		r.t = t
		defer func() {
			if t.Failed() { // later subtests reuse the pod names
				_, err := r.cp.Kubectl(r.ctx(), "", "--namespace="+r.ns, "delete", "pods", "--all", "--timeout=120s")
				r.step("deleted the failed subtest's pods: %v", err)
			}
			r.t = outer
		}()
		r.step("%s", name)
		f()
		r.waitReleased()
	})
}

// on runs a shell script in the VM.
func (r *machineRig) on(script string) string {
	r.t.Helper()
	out, err := r.machine.Exec(r.ctx(), "sh", "-c", script)
	if err != nil {
		r.t.Fatal(err)
	}
	return out
}

// agent runs a command in the VM's agent container.
func (r *machineRig) agent(args ...string) (string, error) {
	pods, err := r.kube.CoreV1().Pods(agentNamespace).List(r.ctx(), metav1.ListOptions{
		LabelSelector: "app.kubernetes.io/component=agent",
		FieldSelector: "status.phase=Running,spec.nodeName=" + r.machine.Name,
	})
	if err != nil {
		return "", err
	}
	if len(pods.Items) != 1 {
		return "", fmt.Errorf("%d agents on %s", len(pods.Items), r.machine.Name)
	}
	return r.cp.Kubectl(r.ctx(), "", append([]string{"--namespace=" + agentNamespace, "exec", pods.Items[0].Name, "-c", "agent", "--"}, args...)...)
}

// tables returns the driver's StateDB tables, filtered by the documented jq program.
func (r *machineRig) tables() (t struct {
	Inventory   []map[string]any
	Allocations []map[string]any
}, err error,
) {
	program, err := os.ReadFile("../../../internal/dra/state/testdata/cilium-example.jq")
	if err != nil {
		return t, err
	}
	dump, err := r.agent("cilium-dbg", "statedb")
	if err != nil {
		return t, err
	}
	cmd := exec.CommandContext(r.ctx(), "jq", string(program))
	cmd.Stdin = strings.NewReader(dump)
	out, err := cmd.CombinedOutput()
	if err != nil {
		return t, fmt.Errorf("jq: %w\n%s", err, out)
	}
	return t, json.NewDecoder(bytes.NewReader(out)).Decode(&t)
}

// waitReleased waits until no device is allocated and every VF is back in the host namespace, with its
// original name and no VLAN.
func (r *machineRig) waitReleased() {
	r.t.Helper()
	r.wait("all devices to be released", func() error {
		t, err := r.tables()
		if err != nil {
			return err
		}
		if len(t.Allocations) > 0 {
			return fmt.Errorf("allocations %v", t.Allocations)
		}
		if left := r.on(listPodState); left != "" {
			return errors.New(left)
		}
		vfs, links := r.vfs()
		if slices.ContainsFunc(vfs, func(vf string) bool { return strings.Contains(vf, "vlan") }) || !slices.Equal(links, r.links) {
			return fmt.Errorf("VFs %q; links %q, not %q", vfs, links, r.links)
		}
		return nil
	})
	// Kubernetes' controllers delete the claims. Their watches can resume over a minute after an API outage.
	r.wait("all claims to be deleted", func() error {
		claims, err := r.kube.ResourceV1().ResourceClaims(r.ns).List(r.ctx(), metav1.ListOptions{})
		if err == nil && len(claims.Items) > 0 {
			return fmt.Errorf("%s is left, with the finalizers %q", claims.Items[0].Name, claims.Items[0].Finalizers)
		}
		return err
	})
}

// listPodState lists the records, namespaces and leases of pods.
const listPodState = `ls /var/lib/weft/attachments /var/lib/weft/handovers /var/lib/weft/devices /run/netns /var/lib/cni/networks/*/1* 2>/dev/null | grep -v ':$' | grep . || true`

// vfs returns the PF's "vf" lines from ip link, and the names of the VM's physical and dummy links.
func (r *machineRig) vfs() (vfs, links []string) {
	for line := range strings.Lines(r.on("/usr/bin/ip link show dev " + lab.PF)) {
		if line = strings.TrimSpace(line); strings.HasPrefix(line, "vf ") {
			vfs = append(vfs, line)
		}
	}
	return vfs, strings.Fields(r.on("ls -d /sys/class/net/*/device /sys/class/net/dummy* 2>/dev/null | cut -d/ -f5"))
}

// keepMachineLogs saves the VM's state if the test failed.
func (r *machineRig) keepMachineLogs() {
	if !r.t.Failed() {
		return
	}
	out, err := r.machine.Exec(r.ctx(), "sh", "-c", `tail -n +1 /var/log/pods/*/*/*.log; ls -laR /var/lib/weft /run/netns; tail -n +1 /var/lib/weft/*/*.jsonl
		/usr/bin/ip -d link; ps; dmesg | tail -n 50`)
	text := fmt.Sprintf("%v\n%s", err, out)
	if err := os.WriteFile(r.machine.Logs+"/machine.txt", []byte(text), 0o644); err != nil {
		r.t.Log(err)
	}
}

// ciliumExample returns Cilium's example manifests, with an inconsistent template name corrected and busybox as the
// image.
func ciliumExample(t *testing.T) (config, objects, pod string) {
	t.Helper()
	content, err := os.ReadFile("../api/testdata/cilium-example.yaml")
	if err != nil {
		t.Fatal(err)
	}
	text := strings.NewReplacer("sriov-claim-direct", "sriov-claim", "my-dpdk-app:latest", image.BusyboxName).Replace(string(content))
	parts := strings.Split(text, "---\n")
	return parts[0], parts[1] + "---\n" + parts[2], parts[3]
}

// claiming adds a claim for each template and lets the scheduler place the pod on exampleNode.
func claiming(templates ...string) func(*corev1.Pod) {
	return func(pod *corev1.Pod) {
		pod.Spec.NodeName = ""
		pod.Spec.NodeSelector = map[string]string{corev1.LabelHostname: exampleNode}
		withNetAdmin(pod)
		for i, template := range templates {
			name := fmt.Sprintf("claim%d", i)
			pod.Spec.ResourceClaims = append(pod.Spec.ResourceClaims, corev1.PodResourceClaim{Name: name, ResourceClaimTemplateName: &template})
			pod.Spec.Containers[0].Resources.Claims = append(pod.Spec.Containers[0].Resources.Claims, corev1.ResourceClaim{Name: name})
		}
	}
}

// template returns a ResourceClaimTemplate for a device class, with opaque driver parameters.
func template(name, class, parameters string) string {
	return fmt.Sprintf(`
apiVersion: resource.k8s.io/v1
kind: ResourceClaimTemplate
metadata: {name: %s}
spec:
  spec:
    devices:
      requests: [{name: net, exactly: {deviceClassName: %s}}]
      config: [{requests: [net], opaque: {driver: networkdriver.cilium.io, parameters: %s}}]
---
`, name, class, parameters)
}

const (
	sriovClass = "sriov-pool.networkdriver.cilium.io"
	dummyClass = "fast-net.networkdriver.cilium.io"
)

// dummyClassManifest is the DeviceClass of the dummy pool.
const dummyClassManifest = `
apiVersion: resource.k8s.io/v1
kind: DeviceClass
metadata: {name: ` + dummyClass + `}
spec:
  selectors: [{cel: {expression: 'device.driver == "networkdriver.cilium.io" && device.attributes["networkdriver.cilium.io"].pool == "fast-net"'}}]
---
`

// withDummies adds a pool of dummy links to the example node config.
func withDummies(config string) string {
	return strings.NewReplacer("  deviceManagerConfigs:\n", "  deviceManagerConfigs:\n    dummy: {enabled: true, count: 3}\n",
		"  pools:\n", "  pools:\n    - {name: fast-net, filter: {deviceManagers: [dummy]}}\n").Replace(config)
}

// TestMachine runs the network driver scenarios on a VM node with real VFs.
func TestMachine(t *testing.T) {
	needs(t, vmNode)
	r := newMachineRig(t)
	config, objects, pod := ciliumExample(t)
	own := r.node
	defer func() { r.node = own }()
	r.node = r.machine // point the rig's helpers at the VM
	for _, kind := range []string{"ndnc/" + exampleNode, "deviceclass/" + sriovClass, "deviceclass/" + dummyClass} {
		t.Cleanup(func() {
			if _, err := r.cp.Kubectl(r.ctx(), "", "delete", "--ignore-not-found", kind); err != nil {
				t.Error(err)
			}
		})
	}
	lab.Apply(t, config)
	devices := []string{"0000-00-14-0", "0000-00-14-2", "0000-00-14-4", "0000-00-14-6"}
	r.offers(1, devices...)
	r.condition("Ready", "True")
	_, r.links = r.vfs()
	lab.Apply(t, objects+"---\n"+dummyClassManifest+template("fast", dummyClass, "{podIfName: fast0}")+template("other", dummyClass, "{podIfName: net1}")+
		template("plain", sriovClass, "{podIfName: plain0}"), "--namespace="+r.ns)

	r.part("walk-through", func() { r.walkThrough(pod) })
	r.part("packets", r.packets)
	r.part("driver reload", r.driverReload)
	lab.Apply(t, withDummies(config))
	r.offers(2, append(slices.Clone(devices), "dummy0", "dummy1", "dummy2")...)
	r.part("agent killed before the claim status is written", r.killedBeforeStatus)
	r.part("NRI hook timeout", r.hookTimeout)
	if full(t) {
		r.part("pool exhausted", r.fourthWaits)
		r.part("claims and networks in a pod", r.claimsAndNetworks)
		r.part("a network takes its device from a claim", r.networkOfClaim)
		r.part("the configuration changes", func() { r.reconfigured(config) })
		r.part("a pod is deleted by force", r.forced)
		r.part("the node is drained", r.drained)
		r.part("agent killed after the claim status is written", r.killedBeforeRow)
		r.part("agent killed before the pod starts", r.killedBeforeStart)
		r.part("agent killed before Unprepare", r.killedBeforeUnprepare)
		r.part("without NRI", r.withoutNRI)
		r.part("NRI only", r.nriOnly)
		r.part("the kubelet is restarted", func() { r.restarted(lab.Kubelet, syscall.SIGTERM) })
		r.part("containerd is restarted", func() { r.restarted(lab.Containerd, syscall.SIGTERM) })
		r.part("containerd is killed", func() { r.restarted(lab.Containerd, syscall.SIGKILL) })
		r.part("API server outage", r.apiServerOutage)
	}
	r.part("reboot", r.rebooted)
}

// walkThrough runs the commands of the DRA guide.
func (r *machineRig) walkThrough(pod string) {
	lab.Apply(r.t, pod, "--namespace="+r.ns)
	r.running("dpdk-app")
	r.step("the pod runs")

	has(r.t, r.exec("dpdk-app", "cat", "/proc/self/attr/current"), defaultProfile)
	if out := r.exec("dpdk-app", "ip", "link", "show", "dev", "sriov0"); !strings.Contains(out, "UP") {
		r.t.Errorf("in the pod: %s", out)
	}

	t, err := r.tables()
	if err != nil {
		r.t.Fatal(err)
	}
	if len(t.Inventory) != 4 || len(t.Allocations) != 1 {
		r.t.Fatalf("tables %v", t)
	}
	claims, err := r.kube.ResourceV1().ResourceClaims(r.ns).List(r.ctx(), metav1.ListOptions{})
	if err != nil || len(claims.Items) != 1 {
		r.t.Fatalf("claims %v, %v", claims, err)
	}
	claim := claims.Items[0]
	device := claim.Status.Allocation.Devices.Results[0].Device
	want := map[string]any{
		"DeviceName": device, "Manager": "sr-iov", "Pool": "sriov-pool", "PodUID": string(r.get("dpdk-app").UID), "ClaimUID": string(claim.UID),
		"Config": map[string]any{"podIfName": "sriov0", "vlan": 1001.0},
	}
	if d := cmp.Diff(want, t.Allocations[0]); d != "" {
		r.t.Errorf("allocation (-want +got):\n%s", d)
	}

	vfs, _ := r.vfs()
	id := slices.Index([]string{"0000-00-14-0", "0000-00-14-2", "0000-00-14-4", "0000-00-14-6"}, device)
	if id < 0 || len(vfs) != 4 || !strings.Contains(vfs[id], "vlan 1001") {
		r.t.Errorf("want VLAN 1001 on VF %d, got %q", id, vfs)
	}
	if len(claim.Status.Devices) != 1 || claim.Status.Devices[0].NetworkData == nil || claim.Status.Devices[0].NetworkData.InterfaceName != "sriov0" {
		r.t.Errorf("claim status = %+v", claim.Status.Devices)
	}

	for _, look := range []struct {
		args string
		want string
	}{
		{"get ciliumnetworkdrivernodeconfigs", exampleNode},
		{"get ciliumnetworkdrivernodeconfig worker-node-1 -o yaml", "vfCount: 4"},
		{"get resourceslice", exampleNode + "/sriov-pool"},
		{"get resourceclaims -A", claim.Name},
		{"get resourceclaim " + claim.Name + " -n " + r.ns + " -o yaml", "interfaceName: sriov0"},
		{"get resourceclaimtemplates -A", "sriov-claim"},
		{"get deviceclasses", sriovClass},
	} {
		if out := r.kubectl(strings.Fields(look.args)...); !strings.Contains(out, look.want) {
			r.t.Errorf("kubectl %s lacks %q:\n%s", look.args, look.want, out)
		}
	}

	r.kubectl("delete", "pod", "dpdk-app", "--now")
	r.gone("dpdk-app")
	r.step("the pod is gone")
}

// packets verifies that VFs in the same VLAN reach each other and that an untagged VF is isolated.
func (r *machineRig) packets() {
	for i, template := range []string{"sriov-claim", "sriov-claim", "plain"} {
		r.create(fmt.Sprint("p", i), "", claiming(template))
	}
	r.running("p0", "p1", "p2")
	r.step("three pods run")
	for i, link := range []string{"sriov0", "sriov0", "plain0"} {
		pod := fmt.Sprint("p", i)
		r.exec(pod, "ip", "address", "add", fmt.Sprintf("10.77.0.%d/24", i+1), "dev", link)
	}
	ping := []string{"--namespace=" + r.ns, "exec", "p0", "--", "timeout", "20", "ping", "-c1", "-W5"}
	r.wait("a reply from the pod in the same VLAN", func() error {
		_, err := r.cp.Kubectl(r.ctx(), "", append(slices.Clone(ping), "10.77.0.2")...)
		return err
	})
	if out, err := r.cp.Kubectl(r.ctx(), "", append(slices.Clone(ping), "10.77.0.3")...); err == nil {
		r.t.Errorf("the pod without the VLAN answers: %s", out)
	}
	r.remove("p0", "p1", "p2")
}

// fourthWaits verifies that a fourth pod stays pending until one of three devices is released.
func (r *machineRig) fourthWaits() {
	for i := range 4 {
		r.create(fmt.Sprint("d", i), "", claiming("fast"))
	}

	waiting := ""
	r.wait("three pods to run", func() error {
		var run []string
		waiting = ""
		for i := range 4 {
			pod := r.get(fmt.Sprint("d", i))
			if pod.Status.Phase == corev1.PodRunning {
				run = append(run, pod.Name)
			} else {
				waiting = pod.Name
			}
		}
		if len(run) != 3 {
			return fmt.Errorf("%v run", run)
		}
		return nil
	})
	r.eventOf("default-scheduler", waiting, "cannot allocate all claims")

	first := "d0"
	if waiting == first {
		first = "d1"
	}
	r.remove(first)
	r.running(waiting)
	if out := r.exec(waiting, "ip", "link", "show", "dev", "fast0"); !strings.Contains(out, "UP") {
		r.t.Errorf("in the pod: %s", out)
	}
	r.remove("d0", "d1", "d2", "d3")
}

// claimsAndNetworks covers two claims in a pod, a claim with a NAD, and an interface name conflict
// between them.
func (r *machineRig) claimsAndNetworks() {
	r.nad("bridge", bridgeConfig)
	r.create("two", "", claiming("fast", "sriov-claim"))
	r.create("both", "bridge", claiming("sriov-claim"))
	r.create("clash", "bridge", claiming("other")) // the claim and the NAD both want net1
	r.running("two", "both")
	for pod, links := range map[string][]string{"two": {"fast0", "sriov0"}, "both": {"sriov0", "net1"}} {
		out := r.exec(pod, "ip", "link")
		for _, link := range links {
			if !strings.Contains(out, " "+link) {
				r.t.Errorf("pod %s has no %s:\n%s", pod, link, out)
			}
		}
	}
	r.event("clash", "net1")
	r.remove("clash", "both", "two")
}

// vfNetwork attaches whichever device the pod has claimed from the SR-IOV pool.
const vfNetwork = `
apiVersion: k8s.cni.cncf.io/v1
kind: NetworkAttachmentDefinition
metadata:
  name: card
  annotations: {k8s.v1.cni.cncf.io/resourceName: networkdriver.cilium.io/sriov-pool}
spec:
  config: '{"cniVersion": "1.0.0", "name": "card", "type": "host-device"}'
`

// networkOfClaim verifies that a claimed device used by a NAD is moved only by the NAD's plugin and
// gets the requested interface name.
func (r *machineRig) networkOfClaim() {
	lab.Apply(r.t, vfNetwork, "--namespace="+r.ns)
	r.create("drawn", "card@drawn0", claiming("sriov-claim"))
	r.has("drawn", "drawn0")
	if out := r.exec("drawn", "ip", "-o", "link"); strings.Contains(out, "sriov0") || strings.Count(out, "\n") != 3 {
		r.t.Errorf("want only lo, eth0 and drawn0, got:\n%s", out)
	}
	r.wait("network-status of drawn", func() error {
		all := r.status(r.get("drawn"))
		if len(all) != 2 || all[1].Interface != "drawn0" || all[1].Name != r.ns+"/card" ||
			!strings.Contains(r.get("drawn").Annotations["k8s.v1.cni.cncf.io/network-status"], "pci-address") {
			return fmt.Errorf("got %+v", all)
		}
		return nil
	})
	if vfs, _ := r.vfs(); !strings.Contains(strings.Join(vfs, "\n"), "vlan 1001") {
		r.t.Errorf("no VF has VLAN 1001: %q", vfs)
	}
	r.create("less", "card,card", claiming("sriov-claim"))
	r.event("less", "networks[1]", "sriov-pool", "1 for 2 networks")
	r.remove("drawn", "less")
}
