// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package e2e_test

import (
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/weftnet/weft/test/lab"
)

// fullVariable enables the slow scenarios. make e2e-full sets it.
const fullVariable = "WEFT_E2E_FULL"

// gate is an admission webhook that blocks claim status updates until it is released.
type gate struct {
	arrived chan struct{} // closed by the first request
	open    chan struct{} // closed by release
	once    sync.Once
	opened  sync.Once
}

// wait waits for the first request.
func (g *gate) wait(t *testing.T) {
	t.Helper()
	select {
	case <-g.arrived:
	case <-time.After(limit):
		t.Fatal("timed out waiting for a claim status update")
	}
}

func (g *gate) release() { g.opened.Do(func() { close(g.open) }) }

// ServeHTTP admits the request once the gate is released.
func (g *gate) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	var review struct {
		Request struct {
			UID string `json:"uid"`
		} `json:"request"`
	}
	if err := json.NewDecoder(r.Body).Decode(&review); err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	g.once.Do(func() { close(g.arrived) })
	select {
	case <-g.open:
	case <-r.Context().Done():
	}
	w.Header().Set("Content-Type", "application/json")
	fmt.Fprintf(w, `{"apiVersion":"admission.k8s.io/v1","kind":"AdmissionReview","response":{"uid":%q,"allowed":true}}`, review.Request.UID)
}

const gateManifest = `
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingWebhookConfiguration
metadata: {name: weft-e2e-gate}
webhooks:
  - name: gate.e2e.weft.test
    admissionReviewVersions: [v1]
    sideEffects: None
    failurePolicy: Ignore
    timeoutSeconds: 30
    clientConfig: {url: %s/, caBundle: %s}
    namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: %s}}
    rules: [{apiGroups: [resource.k8s.io], apiVersions: ["*"], resources: [resourceclaims/status], operations: [UPDATE]}]
    matchConditions: [{name: agents, expression: 'request.userInfo.username == "system:serviceaccount:kube-system:weft-agent"'}]
`

// closedGate blocks the agents' status updates to the test's claims.
func (r *machineRig) closedGate() *gate {
	r.t.Helper()
	g := &gate{arrived: make(chan struct{}), open: make(chan struct{})}
	url, authority, end, err := r.cp.Webhook(g)
	if err != nil {
		r.t.Fatal(err)
	}
	lab.Apply(r.t, fmt.Sprintf(gateManifest, url, base64.StdEncoding.EncodeToString(authority), r.ns))
	r.t.Cleanup(func() {
		g.release()
		if _, err := r.cp.Kubectl(r.ctx(), "", "delete", "validatingwebhookconfiguration", "weft-e2e-gate"); err != nil {
			r.t.Error(err)
		}
		if err := end(); err != nil {
			r.t.Error(err)
		}
	})
	return g
}

// signalVMAgent signals the agent in the VM.
func (r *machineRig) signalVMAgent(signal string) {
	r.t.Helper()
	r.on("kill -" + signal + " $(pidof weft-agent)")
}

// prepared waits until a pod's claim lists devices in its status.
func (r *machineRig) prepared(pod string) {
	r.t.Helper()
	r.wait("the claim of "+pod+" to be prepared", func() error {
		claims, err := r.kube.ResourceV1().ResourceClaims(r.ns).List(r.ctx(), metav1.ListOptions{})
		if err != nil {
			return err
		}
		for _, c := range claims.Items {
			if len(c.OwnerReferences) > 0 && c.OwnerReferences[0].Name == pod && len(c.Status.Devices) > 0 {
				return nil
			}
		}
		return errors.New("its status has no devices")
	})
}

// has waits until a pod is Ready and requires its device to be up by then.
func (r *machineRig) has(pod, link string) {
	r.t.Helper()
	r.running(pod)
	if out := r.exec(pod, "ip", "link", "show", "dev", link); !strings.Contains(out, "UP") {
		r.t.Errorf("pod %s is running but %s is not up: %s", pod, link, out)
	}
}

// killedBeforeStatus kills the agent between setting up a device and writing the claim status.
func (r *machineRig) killedBeforeStatus() {
	g := r.closedGate()
	r.create("killed", "", claiming("sriov-claim"))
	g.wait(r.t)
	if vfs, _ := r.vfs(); !strings.Contains(strings.Join(vfs, "\n"), "vlan 1001") {
		r.t.Errorf("the device is not set up yet: %q", vfs)
	}
	r.signalVMAgent("KILL")
	r.step("the agent was killed")
	g.release()
	r.has("killed", "sriov0")
	r.remove("killed")
}

// killedBeforeRow kills the agent after the claim status is stored but before it reads the response.
func (r *machineRig) killedBeforeRow() {
	g := r.closedGate()
	r.create("written", "", claiming("sriov-claim"))
	g.wait(r.t)
	r.signalVMAgent("STOP")
	g.release()
	r.prepared("written")
	r.signalVMAgent("KILL")
	r.step("the agent was killed")
	r.has("written", "sriov0")
	r.remove("written")
}

// hookTimeout suspends the agent for longer than the runtime's NRI timeout.
func (r *machineRig) hookTimeout() {
	r.create("held", "", claiming("sriov-claim"))
	r.prepared("held")
	r.signalVMAgent("STOP")
	r.step("the agent is stopped")
	deadline := time.After(15 * time.Second)
	for tick := time.NewTicker(time.Second); ; {
		select {
		case <-tick.C:
			if pod := r.get("held"); pod.Status.Phase == corev1.PodRunning {
				r.has("held", "sriov0") // the device was moved before the signal arrived
			}
			continue
		case <-deadline:
		}
		tick.Stop()
		break
	}
	r.signalVMAgent("CONT")
	r.has("held", "sriov0")
	r.remove("held")
}

// rebooted power-cycles the VM with two claims prepared. Both pods must get their devices back.
func (r *machineRig) rebooted() {
	r.create("vf", "", claiming("sriov-claim"))
	r.create("dummy", "", claiming("fast"))
	r.has("vf", "sriov0")
	r.has("dummy", "fast0")
	if err := r.machine.Reboot(r.t.Context()); err != nil {
		r.t.Fatal(err)
	}
	r.step("the VM has rebooted")
	for pod, link := range map[string]string{"vf": "sriov0", "dummy": "fast0"} {
		r.wait("pod "+pod+" to have its device again", func() error {
			out, err := r.cp.Kubectl(r.ctx(), "", "--namespace="+r.ns, "exec", pod, "--", "ip", "link", "show", "dev", link)
			if err == nil && !strings.Contains(out, "UP") {
				err = errors.New(out)
			}
			return err
		})
	}
	if vfs, _ := r.vfs(); !strings.Contains(strings.Join(vfs, "\n"), "vlan 1001") {
		r.t.Errorf("no VF has VLAN 1001: %q", vfs)
	}
	r.remove("vf", "dummy")
}

// whenNICCount runs command in the VM as soon as the number of NICs in the host namespace compares to
// the idle count by the test(1) operator test. It spins on shell builtins to react quickly.
func (r *machineRig) whenNICCount(test, command string) {
	r.t.Helper()
	count := 0
	for _, link := range r.links {
		if !strings.HasPrefix(link, "dummy") {
			count++
		}
	}
	r.on(fmt.Sprintf(`agent=$(pidof weft-agent); i=0
		while set -- /sys/class/net/*/device; ! [ $# %s %d ]; do i=$((i + 1)); [ $i -lt 3000000 ] || exit 1; done
		%s`, test, count, command))
}

// killedBeforeStart kills the agent after the device has moved into the pod, before the pod starts.
func (r *machineRig) killedBeforeStart() {
	r.create("early", "", claiming("sriov-claim"))
	r.whenNICCount("-lt", "kill -KILL $agent")
	r.step("the agent was killed; the pod is %s", r.get("early").Status.Phase)
	r.has("early", "sriov0")
	r.remove("early")
}

// killedBeforeUnprepare kills the agent after the device has returned to the host, before Unprepare.
func (r *machineRig) killedBeforeUnprepare() {
	r.create("late", "", claiming("sriov-claim"))
	r.has("late", "sriov0")
	if err := r.kube.CoreV1().Pods(r.ns).Delete(r.t.Context(), "late", metav1.DeleteOptions{}); err != nil {
		r.t.Fatal(err)
	}
	r.whenNICCount("-ge", "kill -KILL $agent")
	r.step("the agent was killed")
	r.gone("late")
}

// withoutNRI restarts the agent with no NRI socket. Pods get their devices through the CNI plugin.
func (r *machineRig) withoutNRI() {
	r.on("mv /var/run/nri/nri.sock /var/run/nri/away")
	r.signalVMAgent("KILL")
	r.create("unhooked", "", claiming("sriov-claim"))
	r.has("unhooked", "sriov0")
	r.on("mv /var/run/nri/away /var/run/nri/nri.sock")
	r.remove("unhooked")
}

// replaceVMAgent is replaceAgent for a VM, whose processes the host cannot see.
func (r *machineRig) replaceVMAgent() {
	r.t.Helper()
	r.deleteAgent()
	r.vmAgentReady()
}

func (r *machineRig) vmAgentReady() {
	r.t.Helper()
	r.wait("the VM's agent to be ready", func() error {
		pod, err := r.agentPod()
		if err != nil {
			return err
		}
		for _, c := range pod.Status.Conditions {
			if c.Type == corev1.PodReady && c.Status == corev1.ConditionTrue && pod.DeletionTimestamp == nil {
				return nil
			}
		}
		return fmt.Errorf("pod %s is %s", pod.Name, pod.Status.Phase)
	})
}

// nriOnly runs without weft-cni, so that only NRI hooks move devices. NRI fails open: if a hook times
// out, the pod starts without its device, and the agent must report that in an event.
func (r *machineRig) nriOnly() {
	before := r.setConfig(r.chartConfig("--set=networkDriver.enabled=true,agent.config.cni.enabled=false"))
	defer func() {
		r.setConfig(before)
		r.replaceVMAgent()
	}()
	r.replaceVMAgent()
	r.on("mv /etc/cni/net.d/00-weft.conflist /run/")
	defer r.on("mv /run/00-weft.conflist /etc/cni/net.d/")

	r.create("hooked", "", claiming("sriov-claim"))
	r.has("hooked", "sriov0")
	if left := r.on("ls /var/lib/weft/attachments 2>/dev/null || true"); left != "" {
		r.t.Errorf("the pod has a record: %s", left)
	}
	r.remove("hooked")
	r.waitReleased()

	g := r.closedGate()
	r.create("naked", "", claiming("sriov-claim"))
	g.wait(r.t)
	g.release()
	// The namespace appears before the hook runs. Suspend the agent then, and take the device's name,
	// so that it cannot move the device late.
	r.on(`agent=$(pidof weft-agent); i=0
		while set -- /run/netns/*; ! [ -e "$1" ]; do i=$((i + 1)); [ $i -lt 3000000 ] || exit 1; done
		kill -STOP $agent
		until /usr/bin/ip -n ${1##*/} link add sriov0 type dummy 2>/dev/null; do i=$((i + 1)); [ $i -lt 3000000 ] || exit 1; done`)
	r.running("naked")
	r.step("the pod runs without its device")
	r.signalVMAgent("CONT")
	r.event("naked", "runs without a device that it claimed", "sriov0")
	if n := r.metrics()["weft_driver_pods_without_device_total"]; n < 1 {
		r.t.Errorf("weft_driver_pods_without_device_total = %v, want at least 1", n)
	}
	r.remove("naked")
}

// restarted restarts a node component under a running pod, then deletes the pod and starts another.
func (r *machineRig) restarted(name string, signal syscall.Signal) {
	r.create("lives", "", claiming("sriov-claim"))
	r.has("lives", "sriov0")
	if err := r.machine.End(r.t.Context(), name, signal); err != nil {
		r.t.Fatal(err)
	}
	if err := r.machine.Start(name); err != nil {
		r.t.Fatal(err)
	}
	if name == lab.Containerd {
		if err := r.machine.RuntimeReady(r.t.Context()); err != nil {
			r.t.Fatal(err)
		}
	}
	r.wait("commands in pods to work again", func() error {
		_, err := r.cp.Kubectl(r.ctx(), "", "--namespace="+r.ns, "exec", "lives", "--", "true")
		return err
	})
	r.step("%s runs again", name)
	r.has("lives", "sriov0")
	r.remove("lives")
	r.create("next", "", claiming("sriov-claim"))
	r.has("next", "sriov0")
	r.remove("next")
}

// apiServerOutage stops the API server for a minute. Running pods keep their devices, and a new pod
// starts afterwards.
func (r *machineRig) apiServerOutage() {
	r.create("before", "", claiming("sriov-claim"))
	r.has("before", "sriov0")
	r.create("during", "", claiming("fast"))
	r.withoutAPIServer(func() { time.Sleep(time.Minute) })
	r.has("before", "sriov0")
	r.has("during", "fast0")
	r.remove("before", "during")
}

// forced force-deletes a pod and verifies that the next pod gets its device.
func (r *machineRig) forced() {
	for i := range 4 { // exhaust the pool
		r.create(fmt.Sprint("f", i), "", claiming("sriov-claim"))
	}
	r.running("f0", "f1", "f2", "f3")
	r.kubectl("delete", "pod", "f0", "--force", "--grace-period=0")
	r.create("next", "", claiming("sriov-claim"))
	r.has("next", "sriov0")
	r.remove("next", "f1", "f2", "f3")
}

// drained verifies that draining the node releases its devices.
func (r *machineRig) drained() {
	r.create("drained", "", claiming("sriov-claim", "fast"))
	r.has("drained", "sriov0")
	r.kubectl("drain", exampleNode, "--ignore-daemonsets", "--force", "--delete-emptydir-data", "--timeout=180s")
	r.gone("drained")
	r.kubectl("uncordon", exampleNode)
}

// reconfigured renames and resizes a pool while a pod keeps its device.
func (r *machineRig) reconfigured(config string) {
	r.create("keeps", "", claiming("sriov-claim"))
	r.has("keeps", "sriov0")
	lab.Apply(r.t, strings.NewReplacer("count: 3", "count: 1", "fast-net", "slow-net").Replace(withDummies(config)))
	r.wait("the other pool to be offered", func() error {
		out, err := r.cp.Kubectl(r.ctx(), "", "get", "resourceslice", "--output=jsonpath={.items[*].spec.pool.name}")
		if err == nil && (!strings.Contains(out, "slow-net") || strings.Contains(out, "fast-net") || !strings.Contains(out, "sriov-pool")) {
			err = errors.New(out)
		}
		return err
	})
	r.has("keeps", "sriov0")
	r.remove("keeps")
	lab.Apply(r.t, withDummies(config))
	r.wait("the pool to be offered again", func() error {
		out, err := r.cp.Kubectl(r.ctx(), "", "get", "resourceslice", "--output=jsonpath={.items[*].spec.pool.name}")
		if err == nil && !strings.Contains(out, "fast-net") {
			err = errors.New(out)
		}
		return err
	})
}

// full reports whether the slow scenarios are enabled.
func full(t *testing.T) bool {
	t.Helper()
	if os.Getenv(fullVariable) == "" {
		t.Logf("skipping the slow scenarios; run make e2e-full or set %s=1", fullVariable)
		return false
	}
	return true
}
