// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package e2e_test

import (
	"fmt"
	"strings"

	"github.com/weftnet/weft/test/lab"
)

// driverReload unbinds and binds the VFs' driver under two pods with an open connection, then takes their PF down.
func (r *machineRig) driverReload() {
	for i, pod := range []string{"client", "server"} {
		lab.Apply(r.t, template(pod, sriovClass, fmt.Sprintf(`{podIfName: net1, vlan: 7, ipv4Addr: 192.0.2.%d/24}`, i+1)), "--namespace="+r.ns)
		r.create(pod, "", claiming(pod), defaultCapabilities)
	}
	r.running("client", "server")
	r.podPrints("client", "ping -c1 -W5 192.0.2.2")
	r.exec("server", "sh", "-c", "(sleep 900 | nc -l -p 7000 >/dev/shm/received) >/dev/null 2>&1 &")
	r.podPrints("server", "netstat -ltn", ":7000")
	r.exec("client", "sh", "-c", "touch /dev/shm/send; (tail -f /dev/shm/send | nc 192.0.2.2 7000) >/dev/null 2>&1 &")
	send := func(text string) {
		r.exec("client", "sh", "-c", "echo "+text+" >>/dev/shm/send")
		r.podPrints("server", "cat /dev/shm/received", text)
	}
	send("before")
	r.health("client", "True Healthy")
	mac := r.exec("client", "cat", "/sys/class/net/net1/address")

	vfs := strings.Join(strings.Fields(r.on("cd /sys/bus/pci/drivers/igbvf && ls -d 0000:*")), " ")
	r.on("for vf in " + vfs + "; do echo $vf >/sys/bus/pci/drivers/igbvf/unbind; done")
	r.health("client", "False Unhealthy")
	r.event("client", "cannot carry traffic")
	r.signalVMAgent("STOP") // without udev, a VF would take the name of one that is already back in its pod
	r.on("for vf in " + vfs + "; do echo $vf >/sys/bus/pci/drivers/igbvf/bind; done")
	r.signalVMAgent("CONT")
	r.health("client", "True Healthy")
	send("reloaded")
	r.podPrints("client", "cat /sys/class/net/net1/address", strings.TrimSpace(mac))
	r.step("the connection has survived the reload")

	r.on("/usr/bin/ip link set " + lab.PF + " down")
	r.health("client", "False Unhealthy")
	r.event("client", "PF "+lab.PF+" is down")
	r.condition("Ready", "False", "not advertised: PF "+lab.PF+" is down")
	r.on("/usr/bin/ip link set " + lab.PF + " up")
	r.health("client", "True Healthy")
	r.remove("client", "server")
}

// health waits for the Ready condition of a pod's claim, and for the device health that the kubelet shows.
func (r *machineRig) health(pod, want string) {
	r.t.Helper()
	r.wait("the device of "+pod+" to be "+want, func() error {
		status := r.get(pod).Status
		states := []string{r.kubectl("get", "resourceclaim", *status.ResourceClaimStatuses[0].ResourceClaimName, "--output=jsonpath={.status.devices[0].conditions[0].status}")}
		for _, claim := range status.ContainerStatuses[0].AllocatedResourcesStatus {
			for _, d := range claim.Resources {
				states = append(states, string(d.Health))
			}
		}
		if got := strings.Join(states, " "); got != want {
			return fmt.Errorf("it is %q", got)
		}
		return nil
	})
}
