// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package e2e_test

import (
	"context"
	"fmt"
	"net"
	"os/exec"
	"regexp"
	"slices"
	"strconv"
	"testing"

	"github.com/weftnet/weft/test/lab"
)

// The IPv6 side of the reader's LAN.
const (
	homePrefix     = "fd00:31::"
	homeRouterIPv6 = homePrefix + "254"
)

func hasIPv6() bool { return slices.Contains(lab.Families, lab.IPv6) }

// advertise makes a router advertise a /64 for SLAAC until the test ends.
func (ns netns) advertise(t *testing.T, link, prefix string) {
	t.Helper()
	ctx, stop := context.WithCancel(context.WithoutCancel(t.Context()))
	cmd := exec.CommandContext(ctx, "nsenter", "--net", "--target", strconv.Itoa(int(ns)),
		"dnsmasq", "--no-daemon", "--conf-file=/dev/null", "--port=0", "--leasefile-ro", "--interface="+link,
		"--enable-ra", "--ra-param="+link+",4,1800", "--dhcp-range="+prefix+",ra-only,64")
	t.Cleanup(func() {
		stop()
		_ = cmd.Wait() // it was killed
	})
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
}

// moveIPv6 puts each node's IPv6 address and default route on a link, if the cluster has them.
func (r *homeRig) moveIPv6(link string) {
	r.t.Helper()
	if !hasIPv6() {
		return
	}
	for _, node := range r.cp.Nodes() {
		netns(node.PID()).run(r.t, fmt.Sprintf("ip address flush to %s; ip address add %[1]s/64 dev %s nodad; ip route replace default via %s dev %[2]s",
			node.AddressIn(lab.IPv6), link, lab.IPv6.Management))
	}
}

// advertiseNodePrefix starts the router's advertisements. On an IPv6-first cluster, probes then come from that prefix.
func (r *homeRig) advertiseNodePrefix() {
	r.t.Helper()
	for _, node := range r.cp.Nodes() {
		// The first pod creates the primary network's bridge, and makes the node forward, so that it ignores the router.
		r.at(node).create("first", "")
		r.running("first")
		if lab.Families[0] == lab.IPv6 {
			r.at(node).probeFromNodeAddress()
		}
		r.remove("first")
	}
	r.router.run(r.t, "ip address add "+homeRouterIPv6+"/64 dev lan nodad")
	r.router.advertise(r.t, "lan", homePrefix)
}

// saysRouterAnswers checks the output of weft check network, which also lists the router's link-local address if an
// advertisement has reached its pods in time.
func (r *homeRig) saysRouterAnswers(out string) {
	r.t.Helper()
	if hasIPv6() {
		out = regexp.MustCompile(`, fe80::[0-9a-f:]+`).ReplaceAllString(out, "")
	}
	has(r.t, out, "its gateway "+homeRouter+" answers")
}

// answersProbesAfterAdvertisement repeats the kubelet's request, which may have succeeded before the advertisement.
func (r *homeRig) answersProbesAfterAdvertisement() {
	r.t.Helper()
	pod := r.pod("home")
	r.wait("the pod to reach the router from a SLAAC address", func() error {
		return pod.try(r.t.Context(), "ip route get "+homeRouterIPv6+" | grep 'dev net1 .*src fd00:31:'; busybox ping -c1 -W2 "+homeRouterIPv6)
	})
	home := r.get(r.kubectl("get", "pods", "--selector=app=home", "--output=jsonpath={.items[0].metadata.name}"))
	nodes := r.cp.Nodes()
	own := nodes[slices.IndexFunc(nodes, func(n *lab.Node) bool { return n.Name == home.Spec.NodeName })]
	netns(own.PID()).run(r.t, "timeout 20 busybox wget -Y off -qO- http://"+net.JoinHostPort(home.Status.PodIP, "80")+" | grep -x home")
}
