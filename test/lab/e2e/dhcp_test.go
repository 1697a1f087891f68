// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package e2e_test

import (
	"context"
	"fmt"
	"os"
	"strings"
	"syscall"
	"testing"

	"github.com/weftnet/weft/internal/logs/logstest"
)

func (r *rig) dnsmasq() *logstest.Buffer { r.t.Helper(); return r.dnsmasqOn("data") }

// dnsmasqOn serves DHCP on a link of the node until the test ends, and returns its log. It instructs clients
// to renew every 5 seconds.
func (r *rig) dnsmasqOn(link string) *logstest.Buffer {
	r.t.Helper()
	if _, err := r.node.Exec(r.t.Context(), "sh", "-ec", "ip link add dhcp0 up link "+link+" type macvlan mode bridge; ip address add 10.57.0.1/24 dev dhcp0"); err != nil {
		r.t.Fatal(err)
	}
	ctx, stop := context.WithCancel(r.ctx())
	log := &logstest.Buffer{}
	cmd := r.node.Command(ctx, "dnsmasq", "--no-daemon", "--conf-file=/dev/null", "--port=0", "--interface=dhcp0", "--bind-interfaces",
		"--leasefile-ro", "--no-ping", "--dhcp-range=10.57.0.100,10.57.0.199,2m", "--dhcp-option=option:T1,5", "--dhcp-option=option:router")
	cmd.Stderr = log
	if err := r.node.StartCommand(cmd); err != nil {
		r.t.Fatal(err)
	}
	r.t.Cleanup(func() {
		stop()
		_ = cmd.Wait() // it was killed
		if _, err := r.node.Exec(r.ctx(), "ip", "link", "delete", "dhcp0"); err != nil {
			r.t.Error(err)
		}
	})
	r.logged(log, "DHCP, IP range", 1)
	return log
}

// logged waits until a log has text n times.
func (r *rig) logged(log *logstest.Buffer, text string, n int) {
	r.t.Helper()
	r.wait(fmt.Sprintf("%d times %q", n, text), func() error {
		if strings.Count(log.String(), text) < n {
			return fmt.Errorf("the log is:\n%s", log)
		}
		return nil
	})
}

// The chart's dhcp daemon leases an address, renews it also after it was killed, and releases it.
func TestDHCP(t *testing.T) {
	r := newRig(t)
	server := r.dnsmasq()
	manifest, err := r.cp.Helm(t.Context(), "template", "weft", "deploy/helm/weft", "--namespace="+agentNamespace,
		"--set=dhcpDaemon.enabled=true", "--show-only=templates/dhcp.yaml")
	if err == nil {
		_, err = r.cp.Kubectl(t.Context(), manifest, "apply", "--filename=-")
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if _, err := r.cp.Kubectl(r.ctx(), manifest, "delete", "--cascade=foreground", "--filename=-"); err != nil {
			t.Error(err)
		}
	})
	r.kubectl("--namespace="+agentNamespace, "rollout", "status", "daemonset/weft-dhcp", "--timeout=3m")
	r.nad("dhcp", `{"cniVersion":"1.0.0","type":"macvlan","master":"data","mode":"bridge","ipam":{"type":"dhcp"}}`)
	r.create("client", "dhcp")
	address := r.address(r.running("client"), "net1", "10.57.0.")
	acked := "DHCPACK(dhcp0) " + address + " "
	r.logged(server, acked, 2)
	r.step("%s is leased and renewed", address)

	// SIGKILL leaves the socket behind. The first answer after it resumes the lease, and the others renew it.
	uid := r.kubectl("--namespace="+agentNamespace, "get", "pods", "--selector=app.kubernetes.io/component=dhcp",
		"--field-selector=spec.nodeName="+r.node.Name, "--output=jsonpath={.items[0].metadata.uid}")
	killDaemon(t, uid)
	r.logged(server, acked, strings.Count(server.String(), acked)+3)
	if _, err := r.node.Exec(t.Context(), "busybox", "ping", "-c1", "-W10", address); err != nil {
		t.Errorf("the pod does not answer at %s: %v", address, err)
	}
	r.step("a new daemon renews it")
	r.remove("client")
	r.logged(server, "DHCPRELEASE(dhcp0) "+address+" ", 1)
}

// killDaemon kills the dhcp process of a pod.
func killDaemon(t *testing.T, podUID string) {
	t.Helper()
	for _, pid := range processes(podUID) {
		if name, _ := os.ReadFile(fmt.Sprintf("/proc/%d/comm", pid)); string(name) == "dhcp\n" {
			if err := syscall.Kill(pid, syscall.SIGKILL); err != nil {
				t.Fatal(err)
			}
			return
		}
	}
	t.Fatalf("pod %s has no dhcp process", podUID)
}
