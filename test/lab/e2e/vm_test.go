// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package e2e_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/watch"
	"k8s.io/client-go/dynamic"

	"github.com/weftnet/weft/test/lab"
	"github.com/weftnet/weft/test/lab/guest"
	"github.com/weftnet/weft/test/lab/held"
	"github.com/weftnet/weft/test/lab/vm"
	"github.com/weftnet/weft/test/lab/vmi"
)

const vmName = "web"

// vmObject is a VMI template that takes a namespace, node and pod UID.
const vmObject = `
apiVersion: kubevirt.io/v1
kind: VirtualMachineInstance
metadata:
  namespace: %[1]s
  name: ` + vmName + `
  labels: {kubevirt.io/nodeName: %[2]s}
spec:
  domain: {devices: {interfaces: [{name: default, masquerade: {}}, {name: red, bridge: {}}]}}
  networks: [{name: default, pod: {}}, {name: red, multus: {networkName: red}}]
status: {phase: Running, nodeName: %[2]s, activePods: {%[3]s: %[2]s}}
`

// vmEntry holds the deterministic fields of a status entry.
type vmEntry struct {
	Name          string `json:"name"`
	MAC           string `json:"mac"`
	IP            string `json:"ipAddress"`
	InterfaceName string `json:"interfaceName"`
	InfoSource    string `json:"infoSource"`
	LinkState     string `json:"linkState"`
}

// With the shipped manifests, the agent attaches the networks that KubeVirt requests, finds libvirt
// and publishes the status. A restarted agent writes nothing, and the pod can still terminate.
func TestVirtualMachine(t *testing.T) {
	r := newRig(t)
	r.servesVMIs()
	r.nad("red", bridgeConfig)
	nics := []guest.NIC{{Name: "default", MAC: "02:00:00:00:00:01"}, {Name: "red", MAC: "02:00:00:00:00:02"}}
	starting := fmt.Sprintf(vmObject, r.ns, r.node.Name, "none")
	pod := r.launcherWith(vmi.Annotations(t, starting, nil), nics...)
	r.overlaid(r.chartConfigPatch("--set=vmi.mode=publish"), "vmi", "vmi/publish") // libvirt starts meanwhile
	r.agentReady()
	pod = r.running(pod.Name)
	// virt-controller revises the annotations of a ready launcher before it fills in the status.
	for key, value := range vmi.Annotations(t, starting, pod) {
		r.kubectl("annotate", "--overwrite", "pod", pod.Name, key+"="+value)
	}
	r.boot(pod)
	lab.Apply(t, fmt.Sprintf(vmObject, r.ns, r.node.Name, pod.UID))
	r.step("the machine boots")

	var red string
	for _, s := range r.status(r.get(pod.Name)) {
		if s.Name == r.ns+"/red" && len(s.IPs) == 1 {
			red = s.IPs[0]
		}
	}
	want := []vmEntry{
		{
			Name:          "default",
			MAC:           nics[0].MAC,
			IP:            pod.Status.PodIP,
			InterfaceName: "eth0",
			InfoSource:    "domain, guest-agent",
			LinkState:     "up",
		},
		{
			Name:          "red",
			MAC:           nics[1].MAC,
			IP:            red,
			InterfaceName: "eth1",
			InfoSource:    "domain, guest-agent, multus-status",
			LinkState:     "up",
		},
	}
	r.wait("the status", func() error {
		if d := cmp.Diff(want, r.vmStatus()); d != "" {
			return fmt.Errorf("(-want +got):\n%s", d)
		}
		return nil
	})
	if out := r.kubectl("get", "vmi", vmName); !strings.Contains(out, pod.Status.PodIP) {
		t.Errorf("kubectl get vmi does not show %s:\n%s", pod.Status.PodIP, out)
	}
	r.agentShows(func(m vmShown) bool {
		return m.Pod == pod.Name && m.State == "running" && m.Agent == "connected" && m.Fault == ""
	})
	r.step("its status is written")

	version := r.vm().GetResourceVersion()
	r.replaceAgent()
	r.agentShows(func(m vmShown) bool { return m.State == "running" && m.Agent == "connected" && len(m.Notes) == 0 })
	if now := r.vm().GetResourceVersion(); now != version {
		t.Errorf("another agent changed the object from version %s to %s: %+v", version, now, r.vmStatus())
	}
	r.step("a restarted agent reports the same status")

	r.deleteGracefully(pod)
	r.step("the pod has ended")
	r.waitPodReleased(pod)
	r.agentShows(func(m vmShown) bool { return m.Pod == "" && m.State == "unknown" && m.Fault != "" })
	r.kubectl("delete", "vmi", vmName)
	r.wait("the machine to be forgotten", func() error {
		if all := r.shownVMs(); len(all) > 0 {
			return fmt.Errorf("there is %+v", all)
		}
		return nil
	})
}

// servesVMIs installs the VMI CRD for the duration of the test.
func (r *rig) servesVMIs() {
	r.t.Helper()
	const file = "../vmi/testdata/crd.yaml"
	for _, args := range [][]string{
		{"apply", "--filename=" + file},
		{"wait", "--for=condition=Established", "--timeout=60s", "--filename=" + file},
	} {
		r.kubectl(args...)
	}
	r.t.Cleanup(func() {
		if _, err := r.cp.Kubectl(r.ctx(), "", "delete", "--filename="+file); err != nil {
			r.t.Error(err)
		}
	})
}

// launcher creates a launcher pod on the network red, without waiting for it.
func (r *rig) launcher(nics ...guest.NIC) *corev1.Pod {
	r.t.Helper()
	return r.launcherWith(nil, nics...)
}

// launcherWith overrides the pod's annotations. libvirt runs as root, as in older launchers, and is
// mounted from the node because it is too large for a test image.
func (r *rig) launcherWith(annotations map[string]string, nics ...guest.NIC) *corev1.Pod {
	r.t.Helper()
	dir := r.guestFiles()
	domain := guest.Domain(r.ns+"_"+vmName, nics...)
	if err := os.WriteFile(filepath.Join(r.cp.Dir, "images/guest/boot/domain.xml"), []byte(domain), 0o644); err != nil {
		r.t.Fatal(err)
	}

	return r.create("virt-launcher-"+vmName, "red", func(p *corev1.Pod) {
		p.Labels = map[string]string{"kubevirt.io": "virt-launcher"}
		p.Annotations["kubevirt.io/domain"] = vmName
		maps.Copy(p.Annotations, annotations)
		p.Spec.TerminationGracePeriodSeconds = new(int64(grace / time.Second))

		c := &p.Spec.Containers[0]
		c.Name = "compute"
		c.SecurityContext = &corev1.SecurityContext{Privileged: new(true)}
		c.Command = []string{"/bin/sh", "-c", monitor}
		c.Env = []corev1.EnvVar{{Name: "PATH", Value: "/usr/sbin:/usr/bin:/bin"}} // where libvirt looks for QEMU

		mount := func(name, at string, from corev1.VolumeSource) {
			p.Spec.Volumes = append(p.Spec.Volumes, corev1.Volume{Name: name, VolumeSource: from})
			c.VolumeMounts = append(c.VolumeMounts, corev1.VolumeMount{Name: name, MountPath: at, ReadOnly: from.HostPath != nil})
		}
		for i, m := range [][2]string{
			{"root/usr", "/usr"},
			{"root/lib", "/lib"},
			{"root/lib64", "/lib64"},
			{"root/etc/libvirt", "/etc/libvirt"},
			{"root/etc/passwd", "/etc/passwd"},
			{"root/etc/group", "/etc/group"},
			{"boot", "/weft"},
		} {
			mount(fmt.Sprint("files", i), m[1], corev1.VolumeSource{HostPath: &corev1.HostPathVolumeSource{Path: dir + "/" + m[0]}})
		}
		// KubeVirt uses an emptyDir too. A memory-backed one is a mount, which must be released when
		// the pod ends.
		memory := corev1.VolumeSource{EmptyDir: &corev1.EmptyDirVolumeSource{Medium: corev1.StorageMediumMemory}}
		mount("libvirt-runtime", "/run/libvirt", memory)
		mount("orders", "/run/weft", memory)
	})
}

// monitor is the launcher's PID 1. It must reap QEMU's orphans, or libvirt waits a long time for them.
const monitor = `mkdir -p /var/lib/libvirt/qemu /var/log/libvirt/qemu /var/cache/libvirt/qemu
/bin/busybox ln -s /run /var/run
/usr/sbin/libvirtd &
trap "kill $!" TERM
wait $!
wait $!`

// guestFiles hard-links libvirt and the guest's boot files into the node, and returns their path
// there.
func (r *rig) guestFiles() string {
	r.t.Helper()
	cache, err := lab.Cache()
	if err != nil {
		r.t.Fatal(err)
	}
	root, err := guest.Root(r.t.Context(), cache, os.Stderr)
	if err != nil {
		r.t.Fatal(err)
	}
	dir := filepath.Join(r.cp.Dir, "images/guest")
	for _, d := range []string{"root", "boot"} {
		if err := os.MkdirAll(filepath.Join(dir, d), 0o755); err != nil {
			r.t.Fatal(err)
		}
	}
	r.t.Cleanup(func() {
		if err := os.RemoveAll(dir); err != nil {
			r.t.Error(err)
		}
	})
	if out, err := exec.CommandContext(r.t.Context(), "cp", "-al", root+"/usr", root+"/lib", root+"/lib64", root+"/etc", dir+"/root").CombinedOutput(); err != nil {
		r.t.Fatalf("link libvirt's files: %v: %s", err, out)
	}
	if err := guest.Boot(r.t.Context(), vm.Store{Dir: filepath.Join(cache, "vm"), Progress: os.Stderr}, root, dir+"/boot"); err != nil {
		r.t.Fatal(err)
	}
	return "/lab/images/guest"
}

// boot waits for libvirt and starts the VM.
func (r *rig) boot(pod *corev1.Pod) {
	r.t.Helper()
	r.wait("libvirt", func() error {
		_, err := r.cp.Kubectl(r.t.Context(), "", "--namespace="+r.ns, "exec", pod.Name, "--", "/usr/bin/virsh", "-q", "version")
		return err
	})
	r.exec(pod.Name, "/usr/bin/virsh", "-q", "create", "/weft/domain.xml")
}

// vm fetches the VMI.
func (r *rig) vm() *unstructured.Unstructured {
	r.t.Helper()
	client, err := dynamic.NewForConfig(r.cp.Config())
	if err != nil {
		r.t.Fatal(err)
	}
	vmis := client.Resource(schema.GroupVersionResource{Group: "kubevirt.io", Version: "v1", Resource: "virtualmachineinstances"})
	object, err := vmis.Namespace(r.ns).Get(r.t.Context(), vmName, metav1.GetOptions{})
	if err != nil {
		r.t.Fatal(err)
	}
	return object
}

// vmStatus returns the VMI's status.interfaces.
func (r *rig) vmStatus() (all []vmEntry) {
	r.t.Helper()
	interfaces, _, err := unstructured.NestedSlice(r.vm().Object, "status", "interfaces")
	if err != nil {
		r.t.Fatal(err)
	}
	text, err := json.Marshal(interfaces)
	if err := errors.Join(err, json.Unmarshal(text, &all)); err != nil {
		r.t.Fatal(err)
	}
	return all
}

// vmShown is one VM in the output of weft get vmis.
type vmShown struct {
	Namespace, Name, Pod, State, Agent, Fault string
	Notes                                     []string
}

// shownVMs runs weft get vmis in the agent's pod.
func (r *rig) shownVMs() []vmShown {
	r.t.Helper()
	pod, err := r.agentPod()
	if err != nil {
		r.t.Fatal(err)
	}
	out, err := r.cp.Kubectl(r.t.Context(), "", "--namespace="+agentNamespace, "exec", pod.Name, "--container=agent", "--", "/weft", "get", "vmis", "--output=json")
	var list struct {
		VMIs []vmShown `json:"vmis"`
	}
	if err := errors.Join(err, json.Unmarshal([]byte(out), &list)); err != nil {
		r.t.Fatalf("weft get vmis: %v\n%s", err, out)
	}
	return list.VMIs
}

// agentShows waits until the agent lists exactly one VM, and it satisfies wanted.
func (r *rig) agentShows(wanted func(vmShown) bool) {
	r.t.Helper()
	r.wait("weft get vmis", func() error {
		all := r.shownVMs()
		if len(all) != 1 || all[0].Namespace != r.ns || all[0].Name != vmName || !wanted(all[0]) {
			return fmt.Errorf("it shows %+v", all)
		}
		return nil
	})
}

// grace is the launcher's termination grace period.
const grace = time.Minute

// deleteGracefully deletes the pod and checks that it exits without being killed.
func (r *rig) deleteGracefully(pod *corev1.Pod) {
	r.t.Helper()
	pods := r.kube.CoreV1().Pods(r.ns)
	changes := r.watchPod(pod.Name)
	if err := pods.Delete(r.t.Context(), pod.Name, metav1.DeleteOptions{}); err != nil {
		r.t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(r.t.Context(), grace)
	defer cancel()
	for {
		select {
		case <-ctx.Done():
			r.t.Fatalf("pod %s is there after %s; its last event: %s", pod.Name, grace, r.lastEvent(pod.Name))
		case e, ok := <-changes.ResultChan():
			if !ok {
				r.t.Fatal("the watch of the pod has ended")
			}
			if e.Type != watch.Deleted {
				continue
			}
			last, _ := e.Object.(*corev1.Pod)
			for _, c := range last.Status.ContainerStatuses {
				if c.State.Terminated == nil || c.State.Terminated.ExitCode != 0 {
					r.t.Errorf("container %s of the pod ended with %+v", c.Name, c.State)
				}
			}
			return
		}
	}
}

// waitPodReleased waits until no process holds the pod's mounts, and the agent has no thread or file
// in another namespace.
func (r *rig) waitPodReleased(pod *corev1.Pod) {
	r.t.Helper()
	r.wait("the pod to be let go", func() error {
		if err := held.Mounts(string(pod.UID)); err != nil {
			return err
		}
		return held.Foreign(r.agentPID())
	})
}
