// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package e2e_test

import (
	"testing"

	"github.com/stretchr/testify/assert"
	corev1 "k8s.io/api/core/v1"
)

// A container's first command sees the address as usable, although the usual detection would take eight seconds.
func TestDrawnIPv6AddressIsUsableAtTheStart(t *testing.T) {
	needs(t, muchTime)
	r := newRig(t)
	r.with("ipam")
	r.agentReady()
	r.nad("slow", `{"cniVersion":"1.0.0","plugins":[{"type":"macvlan","master":"data"},
		{"type":"tuning","sysctl":{"net.ipv6.conf.default.dad_transmits":"8"}}]}`)
	r.nad("plain", `{"cniVersion":"1.0.0","type":"macvlan","master":"data","ipam":{"type":"weft-ipam","range":"fd00:64::/64"}}`)
	r.nad("routed", `{"cniVersion":"1.0.0","type":"macvlan","master":"data","ipam":{"type":"weft-ipam","range":"fd00:65::/64","gateway":"fd00:65::1"}}`)
	listsAddresses := func(p *corev1.Pod) {
		p.Spec.Containers[0].Command = []string{"sh", "-c", "ip -6 address | grep global >/tmp/first; exec sleep 86400"}
	}
	hasOwnUsers := func(p *corev1.Pod) { p.Spec.HostUsers = new(false) }

	r.create("plain", "slow,plain", listsAddresses)
	r.create("routed", "slow,routed", listsAddresses)
	r.create("users", "slow,plain,routed", listsAddresses, hasOwnUsers)
	r.running("plain", "routed", "users")

	for _, pod := range []string{"plain", "routed", "users"} {
		first := r.exec(pod, "sh", "-c", "until [ -s /tmp/first ]; do sleep .1; done; cat /tmp/first")
		assert.Contains(t, first, "inet6 fd00:6", pod)
		assert.NotContains(t, first, "tentative", pod)
	}
	r.exec("plain", "ping", "-6", "-c1", "-W5", r.address(r.get("users"), "net2", "fd00:64:"))
	r.remove("plain", "routed", "users")
	r.waitForNoLeases()
}
