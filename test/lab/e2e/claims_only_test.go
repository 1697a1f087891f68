// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package e2e_test

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/weftnet/weft/test/lab"
	"github.com/weftnet/weft/test/lab/image"
	"github.com/weftnet/weft/test/manual"
)

const nodeDoctor = "kubectl -n kube-system exec daemonset/weft-agent -- /weft doctor"

// The guide's commands work from the switch to the removal. Of Cilium's driver, the cluster has only the CRDs
// and a node config; TestDRAFromCilium covers its claims.
func TestCiliumMigrationGuide(t *testing.T) {
	needs(t, muchTime)
	r := newChartRig(t)
	lab.InstallCRDs(t)
	lab.Apply(t, fmt.Sprintf(nodeConfig, r.node.Name, r.hasDummyLinks()))
	t.Cleanup(func() {
		_, err := r.sh.Run(r.ctx(), "kubectl delete --ignore-not-found deviceclass/weft-e2e ndnc/"+r.node.Name)
		succeeds(t, err)
	})

	r.step("on a fresh cluster, with Cilium's CRD")
	restoreCRD := r.useCRDWithoutStatus()
	r.run(manual.Command(t, "migrate/cilium.md", "helm install"))
	r.healthyWithoutCNI(true)
	r.readyWithoutStatus()
	r.useDriverAndRollBack()
	r.withdraw()
	r.finishRemoval()

	r.step("on an installed Weft, with Weft's CRD")
	restoreCRD()
	r.run(manual.Command(t, "install.md", "helm install"))
	r.turnOffCNITooEarly()
	r.run(manual.Command(t, "migrate/cilium.md", "--wait --set networkDriver.enabled=true"))
	r.healthyWithoutCNI(true)
	r.prints(manual.Command(t, "migrate/cilium.md", "kubectl get ndnc -o wide"), r.node.Name+" … True True …")
	r.useDriverAndRollBack()
	r.conditionsOutliveDriver()
	r.withdraw()
	r.finishRemoval()
}

// useCRDWithoutStatus removes from the node configs' CRD what Cilium's lacks.
func (r *manualRig) useCRDWithoutStatus() (restore func()) {
	const crd = "crd/ciliumnetworkdrivernodeconfigs.cilium.io"
	versions := r.run("kubectl get " + crd + " -o jsonpath={.spec.versions}")
	restore = func() {
		_, err := r.cp.Kubectl(r.ctx(), "", "patch", crd, "--type=merge", `--patch={"spec":{"versions":`+versions+`}}`)
		succeeds(r.t, err)
	}
	r.t.Cleanup(restore)

	for _, part := range []string{"additionalPrinterColumns", "subresources", "schema/openAPIV3Schema/properties/status"} {
		r.run("kubectl patch " + crd + " --type=json --patch='- {op: remove, path: /spec/versions/0/" + part + "}'")
	}
	return restore
}

// readyWithoutStatus runs the guide's checks for such a CRD.
func (r *manualRig) readyWithoutStatus() {
	r.t.Helper()
	r.prints(manual.Command(r.t, "migrate/cilium.md", "kubectl get ndnc -o wide"), "NAME AGE")
	r.prints(manual.Command(r.t, "migrate/cilium.md", "kubectl get resourceslices"), "… "+r.node.Name+"/trial …")

	// Earlier scenarios may have left events about a config of the same name.
	uid := r.run("kubectl get ndnc " + r.node.Name + " -o jsonpath={.metadata.uid}")
	events := r.run(manual.Command(r.t, "migrate/cilium.md", "kubectl get events") + ",involvedObject.uid=" + uid)
	assert.NotContains(r.t, events, "Warning")
}

// newChartRig returns a cluster whose runtimes do not call Weft. It has no Services.
func newChartRig(t *testing.T) *manualRig {
	t.Helper()
	r := &manualRig{rig: newRig(t)}
	r.sh = lab.NewShell(t, r.ns)
	r.withoutManifests()
	r.uninstallAtEnd()
	for _, node := range r.cp.Nodes() {
		r.at(node).shell("rm " + confDir + "/*weft.conflist")
	}
	return r
}

// turnOffCNITooEarly sets the value without a withdrawal, and then follows doctor's remedy.
func (r *manualRig) turnOffCNITooEarly() {
	r.run("kubectl -n kube-system rollout status daemonset/weft-agent")
	r.nad("bridge", bridgeConfig)
	r.create("plain", "")
	r.create("attached", "bridge")
	r.hasNetworks(r.running("plain", "attached"), 1)
	r.helm("upgrade", "--reset-then-reuse-values", "--set=agent.config.cni.enabled=false")
	for _, doctor := range []string{"weft doctor --cluster", nodeDoctor} {
		r.prints(doctor, "fault … 00-weft.conflist still makes the runtime call Weft…\n…remove.md#turn-off-only-cni")
	}
	r.withdraw()
	r.prints(manual.Command(r.t, "operations/remove.md", "kubectl -n kube-system logs"), "waiting for pod …/attached…")
	r.remove("attached")
	r.run(manual.Code(r.t, "operations/remove.md", "agent.config.cni.enabled=false"))
	r.wait("the deleted pod's addresses to be released", func() error { return r.leftovers(r.get("plain")) })
	r.remove("plain")
	r.deleteNAD("bridge")
}

// healthyWithoutCNI checks an installation whose driver is on or off. Doctor must warn about the pool if it has no
// device, and about nothing else.
func (r *manualRig) healthyWithoutCNI(driverOn bool) {
	r.t.Helper()
	dummyEnabled := r.hasDummyLinks()
	var want []string
	if !driverOn || !dummyEnabled {
		want = append(want, "these pools have no device on any node: trial")
	}
	if !dummyEnabled {
		want = append(want, "set deviceManagerConfigs.dummy.enabled")
	}

	r.warnsExactly("weft doctor --cluster", want...)
	r.warnsExactly(nodeDoctor)
	r.run(manual.Command(r.t, "install.md", "helm test"))
	r.hasNoConflist()
}

// warnsExactly waits until a doctor command succeeds with one warning for each text, in that order.
func (r *manualRig) warnsExactly(doctor string, want ...string) {
	r.t.Helper()
	r.wait(fmt.Sprintf("%s to have only the warnings %q", doctor, want), func() error {
		out, err := r.attempt(doctor)
		if err != nil {
			return err
		}

		warnings := regexp.MustCompile(`(?m)^warn .*`).FindAllString(out, -1)
		if !slices.EqualFunc(warnings, want, strings.Contains) {
			return fmt.Errorf("it prints:\n%s", out)
		}
		r.step("%s\n%s", doctor, out)
		return nil
	})
}

func (r *manualRig) useDriverAndRollBack() {
	r.t.Helper()
	listClaims := manual.Command(r.t, "migrate/cilium.md", "get claims")
	if r.hasDummyLinks() {
		r.pipe(fmt.Sprintf(dummyClaim, image.BusyboxName), "kubectl apply -f -")
		r.hasDevice("claims")
		has(r.t, r.run(listClaims), "trial0")
		r.remove("claims")
		r.prints("kubectl get resourceclaims", "No resources found…")
	} else {
		r.step("this kernel has no dummy links; TestMachine claims a VF with these values")
		r.offers(1)
		r.run(listClaims)
	}
	r.run(manual.Command(r.t, "migrate/cilium.md", "networkDriver.enabled=false"))
	r.offers(0)
	r.healthyWithoutCNI(false)
	r.prints("weft doctor --cluster", "fix: … no ResourceSlice for pool trial on node "+r.node.Name+", … networkDriver.enabled …")
}

// conditionsOutliveDriver checks the documented limit of the conditions, and the commands that the manual offers instead.
func (r *manualRig) conditionsOutliveDriver() {
	r.t.Helper()
	r.prints(manual.Command(r.t, "migrate/cilium.md", "kubectl get ndnc -o wide"), r.node.Name+" … True True …")
	r.prints("weft get configs", r.node.Name+" … True Unknown … the node has no ResourceSlice…")

	assert.NotContains(r.t, r.run(manual.Command(r.t, "migrate/cilium.md", "kubectl get resourceslices")), r.node.Name+"/trial")
	r.prints("weft explain node "+r.node.Name, "info … the node publishes no device of pool trial")
}

func (r *manualRig) withdraw() {
	r.t.Helper()
	r.run(manual.Command(r.t, "operations/remove.md", "helm upgrade"))
}

func (r *manualRig) finishRemoval() {
	r.t.Helper()
	r.run(manual.Code(r.t, "operations/remove.md", "helm uninstall"))
	r.agentsGone()
	r.hasNoConflist()
}

func (r *manualRig) hasNoConflist() {
	r.t.Helper()
	for _, node := range r.cp.Nodes() {
		if files := r.at(node).shell("ls -A " + confDir); strings.Contains(files, "weft") {
			r.t.Errorf("node %s has Weft's conflist:\n%s", node.Name, files)
		}
	}
}
