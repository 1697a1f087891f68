// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package vmi_test

import (
	"fmt"
	"strings"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"github.com/weftnet/weft/test/lab"
	"github.com/weftnet/weft/test/manual"
)

// The control plane is the router, and also a client behind it.
const guideRouter, farClient = "192.168.60.1", "198.51.100.7"

// applyLease is a script for udhcpc. As RFC 3442 requires, classless routes replace the router option.
const applyLease = `#!/bin/sh
test "$1" = bound || exit 0
set -- ${staticroutes:-${router:+0.0.0.0/0 $router}}
while test $# -gt 1; do /usr/bin/ip route replace $1 via $2 dev $interface; shift 2; done`

// reachesOtherSubnets follows that section of the guide.
func (r *guideRig) reachesOtherSubnets() {
	check(r.t, lab.Cluster(r.t).Script(r.t.Context(), "ip address add "+farClient+" dev lo"))
	if r.answersFarClient() == nil {
		r.t.Fatal("the guest answers the client without a route")
	}

	r.restartWith(manual.Code(r.t, "guides/kubevirt.md", "198.51.100.0/24"))
	check(r.t, r.answersFarClient())
	r.script(r.data.guest, "ip route show default | grep 'dev pod'")
}

// runsWithoutThePodNetwork starts the guide's VM server, under the name that the rig expects.
func (r *guideRig) runsWithoutThePodNetwork() {
	r.withoutPodNetwork = true
	renamed := strings.NewReplacer("{name: server}", "{name: "+name+"}", "name: server.lan", "name: "+name+".lan")

	r.apply(renamed.Replace(manual.Code(r.t, "guides/kubevirt.md", "{name: server}")))
	r.boot(r.nodes[0])

	r.wantAddress("without the pod network", "192.168.60.100")
	require.NoError(r.t, r.answersFarClient())
	assert.Contains(r.t, r.script(r.data.guest, "ip route show default"), "via "+guideRouter+" dev eth0")
	assert.Equal(r.t, corev1.DNSNone, r.launcher.Pod.Spec.DNSPolicy)
	assert.Equal(r.t, []string{guideRouter}, r.launcher.Pod.Spec.DNSConfig.Nameservers)

	r.restartAsShown(r.nodes[1])
	r.wantAddress("on another node", "192.168.60.100")
}

// restartWith replaces the example's ipam.
func (r *guideRig) restartWith(ipam string) {
	r.t.Helper()
	out := r.run(fmt.Sprintf(`sed '/"range"/d; s|"ipam".*|%s}|' examples/cluster/vm.yaml >routed.yaml
		weft lint -f routed.yaml; kubectl apply -f routed.yaml`, strings.ReplaceAll(ipam, "\n", "")))
	if !strings.Contains(out, "0 faults, 0 warnings") {
		r.t.Errorf("want no finding, got:\n%s", out)
	}
	r.restartAsShown(r.nodes[0])
}

// answersFarClient gives the guest the routes of its lease, and pings it. A dummy link plays the NIC on the pod network.
func (r *guideRig) answersFarClient() error {
	r.t.Helper()
	if !r.withoutPodNetwork {
		r.script(r.data.guest, "ip link add pod up type dummy; ip address add 10.0.2.2/24 dev pod; ip route add default via 10.0.2.1")
	}
	r.step("the guest's routes:\n%s", r.script(r.data.guest, "echo "+lab.Quote(applyLease)+` >/tmp/lease; chmod 755 /tmp/lease
		udhcpc -i eth0 -f -q -n -t 30 -T 2 -O staticroutes -s /tmp/lease; ip route`))
	return lab.Cluster(r.t).Script(r.t.Context(), "busybox ping -c1 -W10 -I "+farClient+" "+r.data.ips[0])
}
