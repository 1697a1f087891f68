// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package vmi_test

import (
	"context"
	"strings"
	"testing"

	"github.com/weftnet/weft/test/lab"
	"github.com/weftnet/weft/test/lab/guest"
)

// observedAddresses stops the guest agent and plugs a NIC without IPAM.
func observedAddresses(t *testing.T, namespace string, p *guest.Pod, g *guest.Guest) {
	t.Helper()
	ns := "--namespace=" + namespace
	do(t, g, "agent_stop")
	kubectl(t, "", "apply", "--kustomize=../../../deploy/vmi/report")
	kubectl(t, "", "delete", "vminr", name, ns, "--ignore-not-found") // an agent waits a minute before it changes an earlier one's report
	t.Setenv("WEFT_VMI_OBSERVED_ADDRESSES", "true")
	startAgent(t, "report")

	nic := guest.NIC{Name: "lan", MAC: "02:00:00:00:00:03", Tap: "tap1"}
	kubectl(t, "", "patch", "vmi", name, ns, "--type=json", `--patch=[
		{"op": "add", "path": "/spec/domain/devices/interfaces/-", "value": {"name": "lan", "bridge": {}}},
		{"op": "add", "path": "/spec/networks/-", "value": {"name": "lan", "multus": {"networkName": "lan"}}}]`)
	must(t, func(ctx context.Context) error { return p.AddTap(ctx, nic.Tap, "198.51.100.1/24") })
	must(t, func(ctx context.Context) error { return g.Plug(ctx, nic) })

	do(t, g, "until dev=$(grep -l "+nic.MAC+" /sys/class/net/*/address); do sleep 0.2; done; dev=$(basename $(dirname $dev))")
	// The guest repeats its setup, because the agent may begin to listen later.
	do(t, g, "while ip link set $dev up; ip address add fd00::7/64 dev $dev; ip address add 198.51.100.7/24 dev $dev; ping -c 1 -w 1 198.51.100.1; sleep 3; do "+
		"ip address flush dev $dev; done >/dev/null 2>&1 &")
	waitKubectl(t, `^\["198.51.100.7","fd00::7"\]`, "", "get", "vminr", name, ns, `-o=jsonpath={.status.interfaces[?(@.name=="lan")].observedAddresses}`)
	for _, what := range []string{"vmis", "addresses"} {
		out, err := weft(t, "get", what, ns, "--kubeconfig="+lab.Cluster(t).Kubeconfig)
		if err != nil || !strings.Contains(out, "198.51.100.7(observed)") {
			t.Errorf("weft get %s (%v), want the observed address:\n%s", what, err, out)
		}
	}
}
