// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package e2e_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/weftnet/weft/test/lab"
)

// defaultProfile is the label of a process under containerd's AppArmor profile.
const defaultProfile = "cri-containerd.apparmor.d (enforce)"

const observeVMIs = "--set=vmi.mode=observe"

// confineAgent is a further patch that removes the components' AppArmor setting.
const confineAgent = `
  - target: {kind: DaemonSet, name: weft-agent}
    patch: |
      - {op: remove, path: /spec/template/spec/containers/0/securityContext/appArmorProfile}
`

// Under the runtime's default AppArmor profile the agent attaches pods, but cannot create VFs,
// hot-plug or reach libvirt. With the shipped manifests it does all of that and removes orphans.
func TestAppArmor(t *testing.T) {
	needs(t, vmNode)
	base := newRig(t)
	base.servesVMIs()
	lab.InstallCRDs(t)
	components := []string{"network-driver", "upkeep", "vmi"}
	base.overlaid(base.chartConfigPatch(observeVMIs)+confineAgent, components...)
	r := base.startMachine(exampleNode)
	first := r.node
	defer func() { r.node = first }()
	r.node = r.machine
	config, _, _ := ciliumExample(t)
	lab.Apply(t, config)
	defer r.kubectl("delete", "ndnc", exampleNode)
	r.nad("red", bridgeConfig)
	r.vmAgentReady()

	r.wantAgentProfile(defaultProfile)
	r.condition("Ready", "False", "permission denied")
	r.step("VF creation is denied when confined")
	r.create("lost", "red")
	pod := r.launcher()
	r.running("lost", pod.Name)
	r.createOrphan(r.get("lost"))
	lab.Apply(t, fmt.Sprintf(vmObject, r.ns, exampleNode, pod.UID))
	r.setNetworks(pod.Name, "red, red@extra0")
	r.step("hot-plug when confined: %s", r.event(pod.Name, "cannot enter the host's namespaces").Message)
	r.agentShows(func(vm vmShown) bool { return strings.Contains(vm.Fault, "permission denied") })
	r.step("VM status when confined: %+v", r.shownVMs())

	r.applyOverlay(r.chartConfigPatch(observeVMIs), components...)
	r.vmAgentReady()
	r.wantAgentProfile("unconfined")
	r.offers(1, "0000-00-14-0", "0000-00-14-2", "0000-00-14-4", "0000-00-14-6")
	r.step("VFs were created")
	r.hasStatus(pod.Name, 3)
	has(t, r.exec(pod.Name, "/bin/ip", "address", "show", "dev", "extra0"), "inet 10.55.0.")
	r.step("hot-plug works")
	r.orphanRemoved()
	r.step("the orphan was removed")
	// Booting a guest inside an emulated VM would take too long, and AppArmor only affects the connection.
	r.exec(pod.Name, "/usr/bin/virsh", "-q", "create", "--paused", "/weft/domain.xml")
	r.agentShows(func(vm vmShown) bool { return vm.Pod == pod.Name && vm.State == "paused" })
	r.step("the agent reads the domain from libvirt")
	r.remove(pod.Name)
}

func (r *machineRig) wantAgentProfile(want string) {
	r.t.Helper()
	if got := strings.TrimSpace(r.on("cat /proc/$(pidof weft-agent)/attr/current")); got != want {
		r.t.Fatalf("the agent's AppArmor profile is %q, want %q", got, want)
	}
}
