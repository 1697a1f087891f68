// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package e2e_test

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/google/go-cmp/cmp"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/weftnet/weft/test/lab"
	"github.com/weftnet/weft/test/lab/audit"
	"github.com/weftnet/weft/test/lab/build"
)

const upgradePools = `
apiVersion: cilium.io/v2alpha1
kind: CiliumNetworkDriverClusterConfig
metadata: {name: upgrade}
spec:
  nodeSelector: {matchLabels: {kubernetes.io/hostname: ` + exampleNode + `}}
  spec:
    deviceManagerConfigs: {dummy: {enabled: true, count: 3}}
    pools: [{name: fast-net, filter: {deviceManagers: [dummy]}}]
---
`

// upgradeRig runs one kind of pod on the rig's node.
type upgradeRig struct {
	*rig
	networks string
	options  []func(*corev1.Pod)
	want     []string // in each pod's "ip address"
	parallel int      // pods that start and stop at a time
	noLeaks  func()
}

// TestUpgrade installs the previous release, upgrades it and rolls it back. It sets image.tag, because
// source charts all name the same image; package install runs the manual's own commands.
// Both times, pods start and stop throughout, and each version cleans up after the other's pods.
func TestUpgrade(t *testing.T) {
	needs(t, vmNode)
	old, err := build.Builder{Root: lab.Cluster(t).Root(), Progress: t.Output()}.Release(t.Context(), build.PreviousRelease)
	if err != nil {
		t.Fatal(err)
	}
	t.Run("networks", func(t *testing.T) { upgradeWithNetworks(newRig(t), old) })
	t.Run("claims", func(t *testing.T) { upgradeWithClaims(newRig(t), old) })
}

// upgradeWithNetworks also turns on features during the upgrade.
func upgradeWithNetworks(base *rig, old build.Release) {
	base.installRelease(old)
	r := upgradeRig{
		rig:      base,
		networks: "bridge,left,right",
		options:  []func(*corev1.Pod){withGracePeriod},
		want:     []string{"inet 10.93.0.", "inet 10.93.1.", "inet 10.93.2."},
		parallel: 4,
		noLeaks:  base.cleanExceptOperator,
	}
	const macvlan = `{"cniVersion":"1.0.0","type":"macvlan","master":"data","ipam":{%s}}`
	r.nad("left", fmt.Sprintf(macvlan, `"type":"host-local","subnet":"10.93.1.0/24"`))
	r.nad("right", fmt.Sprintf(macvlan, `"type":"host-local","subnet":"10.93.2.0/24"`))
	r.upgrade(old, "--set=ipam.enabled=true", "--set=agent.config.cni.concurrentPlugins={macvlan}")
	has(r.t, r.file(publishedConf), "concurrentPlugins")

	r.nad("leased", fmt.Sprintf(macvlan, `"type":"weft-ipam","range":"10.93.3.0/24"`))
	r.create("leased", "leased", withGracePeriod)
	r.hasNetworks(r.running("leased"), 1)
	r.remove("leased") // as a rollback requires
	r.waitForNoLeases()
	r.rollBack(old)
}

// upgradeWithClaims uses a VM, because the host's kernel may lack dummy links.
func upgradeWithClaims(base *rig, old build.Release) {
	t := base.t
	base.installRelease(old, "--set=networkDriver.enabled=true")
	vm := base.startMachine(exampleNode)
	own := base.node
	defer func() { base.node = own }()
	base.node = vm.machine
	t.Cleanup(func() {
		if _, err := base.cp.Kubectl(base.ctx(), "", "delete", "--ignore-not-found", "ndcc/upgrade", "ndnc/"+exampleNode, "deviceclass/"+dummyClass); err != nil {
			t.Error(err)
		}
	})
	lab.Apply(t, upgradePools+dummyClassManifest+template("fast", dummyClass, "{podIfName: fast0}"), "--namespace="+base.ns)
	vm.offers(1, "dummy0", "dummy1", "dummy2")
	_, vm.links = vm.vfs()
	r := upgradeRig{
		rig:      base,
		networks: "bridge",
		options:  []func(*corev1.Pod){withGracePeriod, claiming("fast")},
		want:     []string{"inet 10.93.0.", " fast0: <BROADCAST,NOARP,UP"},
		parallel: 1,
		noLeaks: func() {
			vm.waitForNone("resourceclaims")
			vm.waitReleased()
			if left := vm.on("ls /sys/class/net /var/lib/weft/quarantine 2>/dev/null | grep -e ^veth -e jsonl || true"); left != "" {
				t.Errorf("left on %s: %s", exampleNode, left)
			}
			vm.offers(1, "dummy0", "dummy1", "dummy2")
		},
	}
	r.upgrade(old)
	r.rollBack(old)
}

// installRelease replaces the lab's installation with a release until the test ends.
func (r *rig) installRelease(old build.Release, values ...string) {
	if err := r.cp.LoadImage(r.t.Context(), old.Image); err != nil {
		r.t.Fatal(err)
	}
	r.t.Cleanup(func() {
		_, errHelm := r.cp.Helm(r.ctx(), "uninstall", "weft", "--namespace="+agentNamespace, "--ignore-not-found", "--wait")
		// The pods of a removed node would otherwise stay for a minute.
		_, errPods := r.cp.Kubectl(r.ctx(), "", "delete", "pods", "--all-namespaces", "--field-selector=spec.nodeName="+exampleNode, "--force")
		if err := errors.Join(errHelm, errPods); err != nil {
			r.t.Error(err)
		}
		r.applyChartCRDs(r.currentChart())
		r.reinstall()
	})
	r.withoutManifests()
	for _, n := range r.cp.Nodes() {
		r.at(n).shell("rm -rf " + publishedConf + " /opt/cni/bin/weft-* /var/lib/weft/*")
	}
	r.applyChartCRDs(old.Chart)
	args := []string{
		"install", "weft", old.Chart, "--set=image.tag=" + old.Commit,
		"--set=operator.replicas=1", `--set=operator.nodeSelector.kubernetes\.io/hostname=` + r.node.Name,
	}
	if err := r.helmAndWait(append(args, values...)...); err != nil {
		r.t.Fatal(err)
	}
	r.wait("the agent", r.rolledOut)
	r.bridgeNAD("bridge", "upgrade0", "10.93.0.0/24")
	r.step("installed %.7s", old.Commit)
}

// at returns a copy of the rig that acts on another node.
func (r *rig) at(n *lab.Node) *rig {
	other := *r
	other.node = n
	return &other
}

func (r *rig) currentChart() string { return filepath.Join(r.cp.Root(), "deploy/helm/weft") }

func (r *rig) applyChartCRDs(chart string) {
	r.t.Helper()
	if _, err := r.cp.Kubectl(r.ctx(), "", "apply", "--server-side", "--force-conflicts", "--filename="+filepath.Join(chart, "crds")); err != nil {
		r.t.Fatal(err)
	}
}

func (r *rig) helmAndWait(args ...string) error {
	_, err := r.cp.Helm(r.t.Context(), append(args, "--namespace="+agentNamespace, "--wait", "--timeout="+r.timeout.String())...)
	return err
}

func (r *rig) cleanExceptOperator() {
	r.wait("the node to be clean", func() error {
		pods, err := r.kube.CoreV1().Pods(agentNamespace).List(r.ctx(), operatorPods)
		if err != nil {
			return err
		}

		var here []*corev1.Pod
		for _, pod := range pods.Items {
			if pod.Spec.NodeName == r.node.Name {
				here = append(here, &pod)
			}
		}
		return r.leftovers(here...)
	})
}

func (r *rig) waitForNone(resource string) {
	r.t.Helper()
	r.wait("all "+resource+" to be deleted", func() error {
		if left := r.kubectl("get", resource, "--output=name"); left != "" {
			return errors.New(left)
		}
		return nil
	})
}

// waitForNoLeases waits until only reservations are left, and deletes those for the next scenario.
func (r *rig) waitForNoLeases() {
	r.t.Helper()
	r.wait("all leases to be released", func() error {
		leases, err := audit.ReadLeases(r.ctx(), r.kube)
		if held := slices.DeleteFunc(leases, audit.Lease.Reserved); len(held) > 0 {
			return fmt.Errorf("left: %+v", held)
		}
		return err
	})
	r.kubectl("delete", "addressleases", "--all")
}

func (r upgradeRig) upgrade(old build.Release, values ...string) {
	r.wait("the agents", r.rolledOut)
	r.hasPlugin(old.Path("weft-cni"))
	r.changeVersion(append([]string{"upgrade", "weft", r.currentChart(), "--reset-then-reuse-values", "--set=image.tag=dev"}, values...)...)
	r.hasPlugin(lab.Program(r.t, "weft-cni"))
}

func (r upgradeRig) rollBack(old build.Release) {
	r.changeVersion("rollback", "weft", "1")
	r.hasPlugin(old.Path("weft-cni"))
}

// hasPlugin checks that the node has this build of weft-cni.
func (r upgradeRig) hasPlugin(binary string) {
	r.t.Helper()
	content, err := os.ReadFile(binary)
	if err != nil {
		r.t.Fatal(err)
	}
	has(r.t, r.shell("sha256sum /opt/cni/bin/weft-cni"), fmt.Sprintf("%x", sha256.Sum256(content)))
}

// snapshot describes everything about a running pod that a change of version must preserve.
func (r upgradeRig) snapshot(name string) []string {
	pod := r.running(name)
	interfaces := r.exec(name, "sh", "-c", "ip link; ip -4 address; ip route")
	has(r.t, interfaces, r.want...)
	all := []string{pod.Status.ContainerStatuses[0].ContainerID, interfaces, fmt.Sprint(r.status(pod))}
	for _, claim := range pod.Status.ResourceClaimStatuses {
		all = append(all, r.kubectl("get", "resourceclaim", *claim.ResourceClaimName, "--allow-missing-template-keys=false",
			"--output=jsonpath={.status.devices[0].device} {.status.devices[0].networkData.interfaceName}"))
	}
	return all
}

// changeVersion runs Helm while one pod keeps running and others start and stop. Then it deletes them.
func (r upgradeRig) changeVersion(args ...string) {
	resident := "before-" + args[0]
	r.create(resident, r.networks, r.options...)
	before := r.snapshot(resident)

	r.applyChartCRDs(r.currentChart()) // a rollback keeps them
	helm := make(chan error, 1)
	go func() { helm <- r.helmAndWait(args...) }()
	var loops []*podLoop
	for i := range r.parallel {
		loops = append(loops, &podLoop{prefix: fmt.Sprintf("%s-%d-", args[0], i)})
	}
	r.churnUntil(loops, func() bool { return len(helm) > 0 })
	if err := <-helm; err != nil {
		r.t.Fatal(err)
	}
	r.churnUntil(loops, func() bool { return r.rolledOut() == nil })

	total := 0
	for _, l := range loops {
		l.last = l.created + 1 // one pod that sees only the new version
		total += l.last
	}
	r.churnUntil(loops, func() bool { return !slices.ContainsFunc(loops, func(l *podLoop) bool { return !l.done }) })

	if diff := cmp.Diff(before, r.snapshot(resident)); diff != "" {
		r.t.Errorf("helm %s changed a running pod (-before +after):\n%s", args[0], diff)
	}
	r.remove(resident)
	r.noLeaks()
	r.noRestarts()
	r.checkWarnings()
	r.step("helm %s: %d pods started and stopped meanwhile", args[0], total)
}

// podLoop creates, verifies and deletes one pod after another.
type podLoop struct {
	prefix  string
	created int
	last    int // number of the last pod; 0 for no limit
	done    bool
}

func (l *podLoop) pod() string { return fmt.Sprint(l.prefix, l.created) }

func (r upgradeRig) churnUntil(loops []*podLoop, done func() bool) {
	r.t.Helper()
	r.wait("the rollout and its pods", func() error {
		pods := r.pods()
		for _, l := range loops {
			r.advance(l, pods[l.pod()])
		}
		if !done() {
			return fmt.Errorf("the pods are %v", slices.Sorted(maps.Keys(pods)))
		}
		return nil
	})
}

// advance takes a loop's next step, given its current pod or nil.
func (r upgradeRig) advance(l *podLoop, pod *corev1.Pod) {
	switch {
	case pod == nil && l.last > 0 && l.created == l.last:
		l.done = true
	case pod == nil:
		l.created++
		r.create(l.pod(), r.networks, r.options...)
	case pod.DeletionTimestamp != nil, pod.Status.Phase == corev1.PodPending:
	case pod.Status.Phase != corev1.PodRunning || pod.Status.ContainerStatuses[0].RestartCount > 0:
		r.t.Fatalf("pod %s failed: %+v", pod.Name, pod.Status)
	default:
		has(r.t, r.exec(pod.Name, "ip", "address"), r.want...)
		r.delete(pod.Name)
	}
}

// noRestarts checks that the agents and the operator came up at the first attempt.
func (r upgradeRig) noRestarts() {
	pods, err := r.kube.CoreV1().Pods(agentNamespace).List(r.ctx(), metav1.ListOptions{LabelSelector: "app.kubernetes.io/name=weft"})
	if err != nil {
		r.t.Fatal(err)
	}
	for _, pod := range pods.Items {
		for _, c := range slices.Concat(pod.Status.InitContainerStatuses, pod.Status.ContainerStatuses) {
			if c.RestartCount > 0 {
				r.t.Errorf("container %s of pod %s restarted: %v", c.Name, pod.Name, c.LastTerminationState.Terminated)
			}
		}
	}
}

// checkWarnings fails on a failed DEL and on warnings from Weft. It logs the others, since pods must
// wait while their node has no agent.
func (r upgradeRig) checkWarnings() {
	events, err := r.kube.CoreV1().Events(r.ns).List(r.ctx(), metav1.ListOptions{FieldSelector: "type=Warning"})
	if err != nil {
		r.t.Fatal(err)
	}
	for _, e := range events.Items {
		report := r.t.Logf
		if e.Reason == "FailedKillPod" || e.Source.Component == "weft" {
			report = r.t.Errorf
		}
		report("%s: %s: %s", e.InvolvedObject.Name, e.Reason, e.Message)
	}
}
