// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package e2e_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/weftnet/weft/test/lab"
	"github.com/weftnet/weft/test/lab/guest"
)

// observesWithoutPrivileges turns the setting on without its component, which the chart cannot do.
const observesWithoutPrivileges = `patches:
  - target: {kind: ConfigMap, name: weft-agent}
    patch: |
      - {op: replace, path: /data/agent.yaml, value: "vmi: {mode: observe, observedAddresses: true}"}
`

// The shipped component lets the agent read a tap in a launcher pod, and without it the agent says what
// it lacks.
func TestObservedAddresses(t *testing.T) {
	needs(t, muchTime)
	r := newRig(t)
	r.servesVMIs()
	r.nad("red", bridgeConfig)
	pod := r.launcherWith(map[string]string{"k8s.v1.cni.cncf.io/networks": ""}, guest.NIC{Name: "red", MAC: "02:00:00:00:00:02", Tap: "tap1"})
	r.overlaid(observesWithoutPrivileges, "vmi")
	r.agentReady()
	pod = r.running(pod.Name)
	r.exec(pod.Name, "/bin/sh", "-ec", `/bin/busybox tunctl -t tap1; /bin/ip link set tap1 up; /bin/ip address add 10.0.15.1/24 dev tap1
until /usr/bin/virsh -q version; do /bin/busybox sleep 1; done
/bin/busybox grep -v org.qemu.guest_agent /weft/domain.xml >/run/weft/domain.xml
/usr/bin/virsh -q create /run/weft/domain.xml`)
	lab.Apply(t, fmt.Sprintf(vmObject, r.ns, r.node.Name, pod.UID))
	shows := func(want string) error {
		agent, err := r.agentPod()
		if err != nil {
			return err
		}
		out, err := r.cp.Kubectl(t.Context(), "", "--namespace="+agentNamespace, "exec", agent.Name, "--container=agent", "--", "/weft", "get", "vmis", "--output=wide")
		if err == nil && !strings.Contains(out, want) {
			err = fmt.Errorf("got %s, want %q", out, want)
		}
		return err
	}
	r.wait("a warning about privileges", func() error { return shows("the agent needs NET_RAW and SYS_ADMIN") })
	r.step("the agent names the missing capabilities")

	r.applyOverlay(r.chartConfigPatch(observeVMIs), "vmi", "vmi/observed-addresses")
	r.agentReady()
	r.wait("the guest's address", func() error {
		r.exec(pod.Name, "/bin/sh", "-c", "/bin/busybox arping -c 1 -w 1 -I tap1 10.0.15.15; true")
		return shows("10.0.15.15(observed)")
	})
	r.step("the address is observed")

	r.deleteGracefully(pod)
	r.waitPodReleased(pod)
	r.kubectl("delete", "vmi", vmName)
}
