// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package e2e_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"

	"github.com/weftnet/weft/test/lab"
)

// anywhere lets the scheduler choose any node.
func anywhere(pod *corev1.Pod) { pod.Spec.NodeSelector = nil }

// Two nodes have identical PCI addresses and pool names. Each device goes to exactly one pod. Pods
// keep their devices during a rolling update of the agents, and a device released meanwhile goes to a
// pending pod.
func TestTwoMachines(t *testing.T) {
	needs(t, vmNode)
	first := newMachineRig(t)
	machines := []*machineRig{first, first.startMachine("worker-node-2")}
	requireDistinctMACs(t, machines)

	config, objects, _ := ciliumExample(t)
	devices := []string{"0000-00-14-0", "0000-00-14-2", "0000-00-14-4", "0000-00-14-6"}
	r := first.rig
	own := r.node
	defer func() { r.node = own }()
	for _, m := range machines {
		lab.Apply(t, strings.ReplaceAll(config, exampleNode, m.machine.Name))
		t.Cleanup(func() {
			if _, err := r.cp.Kubectl(r.ctx(), "", "delete", "--ignore-not-found", "ndnc/"+m.machine.Name, "deviceclass/"+sriovClass); err != nil {
				t.Error(err)
			}
		})
		r.node = m.machine
		r.offers(1, devices...)
		_, m.links = m.vfs()
	}
	lab.Apply(t, objects, "--namespace="+r.ns)

	pods := make([]string, 2*len(devices))
	for i := range pods {
		pods[i] = fmt.Sprint("p", i)
		r.create(pods[i], "", claiming("sriov-claim"), anywhere)
	}
	for _, pod := range pods {
		first.has(pod, "sriov0")
	}
	r.create("more", "", claiming("sriov-claim"), anywhere)
	r.eventOf("default-scheduler", "more", "cannot allocate all claims")
	r.step("all devices are allocated")
	before := first.devicesByPod(machines, devices)

	r.kubectl("rollout", "restart", "daemonset/"+agentName, "--namespace="+agentNamespace)
	ending := pods[0]
	r.remove(ending)
	first.has("more", "sriov0")
	r.kubectl("rollout", "status", "daemonset/"+agentName, "--namespace="+agentNamespace, "--timeout=600s")
	r.step("the agents were replaced")
	for _, pod := range pods[1:] {
		first.has(pod, "sriov0")
	}
	after := first.devicesByPod(machines, devices)
	for uid, device := range before {
		if now, ok := after[uid]; ok && now != device {
			t.Errorf("the device of pod %s changed from %s to %s", uid, device, now)
		}
	}
	r.remove(append(pods[1:], "more")...)
	for _, m := range machines {
		m.waitReleased()
	}
}

// requireDistinctMACs checks the VMs' NICs. If two share a MAC address, the lab's bridge sends their packets
// to the one that sent last, and connections time out at random.
func requireDistinctMACs(t *testing.T, machines []*machineRig) {
	t.Helper()
	owners := map[string]string{}
	for _, m := range machines {
		for _, link := range []string{"mgmt", lab.PF} {
			nic := link + " of " + m.machine.Name
			mac := strings.TrimSpace(m.on("cat /sys/class/net/" + link + "/address"))
			if owner, taken := owners[mac]; taken {
				t.Fatalf("%s and %s both have the MAC address %s", owner, nic, mac)
			}
			owners[mac] = nic
		}
	}
}

// devicesByPod maps pod UIDs to devices and verifies that every device is allocated exactly once.
func (r *machineRig) devicesByPod(machines []*machineRig, devices []string) map[string]string {
	r.t.Helper()
	by := map[string]string{}
	for _, m := range machines {
		var names []string
		r.wait("the tables of "+m.machine.Name, func() error {
			names = nil
			tables, err := m.tables()
			if err != nil {
				return err
			}
			for _, row := range tables.Allocations {
				name := fmt.Sprint(row["DeviceName"])
				names = append(names, name)
				by[fmt.Sprint(row["PodUID"])] = m.machine.Name + " " + name
			}
			if slices.Sort(names); !slices.Equal(names, devices) {
				return fmt.Errorf("allocated: %q", names)
			}
			return nil
		})
	}
	if len(by) != len(machines)*len(devices) {
		r.t.Errorf("devices by pod: %v", by)
	}
	return by
}
