// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package e2e_test

import (
	"context"
	"fmt"
	"os/exec"
	"strconv"
	"strings"
	"testing"

	"github.com/weftnet/weft/internal/logs/logstest"
	"github.com/weftnet/weft/test/lab"
	"github.com/weftnet/weft/test/manual"
)

// docs/guides/dhcp.md works as written, with dnsmasq on a router outside the cluster.
func TestDHCPGuide(t *testing.T) {
	needs(t, twoNodes)
	r := &dhcpRig{manualRig: newManualRig(t, "spare"), router: newOutside(t)}
	r.addLAN(r.router, "eth1", "192.168.1.1")
	r.serveDHCP("192.168.1.", manual.Code(t, "guides/dhcp.md", "dhcp-host")+manual.Code(t, "guides/dhcp.md", "dhcp-vendorclass"))
	r.run(installChart + "operator.replicas=1")
	r.run(manual.Code(t, "guides/dhcp.md", "dhcpDaemon.enabled"))
	r.pipe(manual.Code(t, "guides/dhcp.md", "kind: NetworkAttachmentDefinition"), "kubectl apply -f -")
	has(t, r.run("weft check network office"), networkWorks)
	r.reservation()
	r.defaultRoute()
}

type dhcpRig struct {
	*manualRig
	router netns
	log    logstest.Buffer // dnsmasq's
}

// serveDHCP runs dnsmasq for the addresses 100 to 199 of a subnet. By default it announces itself as the router.
func (r *dhcpRig) serveDHCP(subnet, config string) {
	ctx, stop := context.WithCancel(r.ctx())
	cmd := exec.CommandContext(ctx, "nsenter", "--net", "--target", strconv.Itoa(int(r.router)),
		"dnsmasq", "--no-daemon", "--conf-file=-", "--port=0", "--leasefile-ro", "--no-ping", fmt.Sprintf("--dhcp-range=%s100,%[1]s199,12h", subnet))
	cmd.Stdin = strings.NewReader(config)
	cmd.Stderr = &r.log
	if err := cmd.Start(); err != nil {
		r.t.Fatal(err)
	}
	r.t.Cleanup(func() {
		stop()
		cmd.Wait()
	})
	r.logged(&r.log, "DHCP, IP range", 1)
}

// reservation moves the pod to each node. Before the last move the server misses the release, as it
// does when a node loses power.
func (r *dhcpRig) reservation() {
	const released = "DHCPRELEASE(eth1) 192.168.1.50 "
	answers := func() {
		r.run("kubectl rollout status deployment/reserved")
		r.prints(manual.Code(r.t, "guides/dhcp.md", "kubectl exec"), "link/ether 02:00:00:00:00:50 …\ninet 192.168.1.50/24 …")
		r.router.run(r.t, "busybox ping -c1 -W10 192.168.1.50")
	}
	moveTo := func(node *lab.Node) {
		r.kubectl("patch", "deployment/reserved", "--patch", fmt.Sprintf(`{"spec": {"template": {"spec": {"nodeName": %q}}}}`, node.Name))
		answers()
	}
	r.pipe(manual.Code(r.t, "guides/dhcp.md", "kind: Deployment"), "kubectl apply -f -")
	answers()
	moveTo(r.cp.Nodes()[0])
	r.logged(&r.log, released, 1)
	r.router.run(r.t, "ip link set eth1-1 nomaster")
	moveTo(r.cp.Nodes()[1])
	r.router.run(r.t, "ip link set eth1-1 master eth1")
	if n := strings.Count(r.log.String(), released); n != 1 {
		r.t.Errorf("the server got %d releases, want only the first:\n%s", n, &r.log)
	}
	r.run("kubectl delete deployment/reserved --cascade=foreground")
}

// defaultRoute checks where a pod's packets go, without and with each of the guide's settings.
func (r *dhcpRig) defaultRoute() {
	const toRouter, toCluster = "… via 192.168.1.1 dev net1 …", "… dev eth0 …"
	r.at(r.cp.Nodes()[1]).create("other", "")
	other := r.running("other").Status.PodIP
	withClient := func(checks func()) {
		r.create("client", "office")
		released := "DHCPRELEASE(eth1) " + r.address(r.running("client"), "net1", "192.168.1.") + " "
		before := strings.Count(r.log.String(), released)
		checks()
		r.remove("client")
		r.logged(&r.log, released, before+1) // DEL needs the daemon, which the end of the test removes
	}
	route := func(to, want string) { r.prints("kubectl exec client -- ip route get "+to, want) }
	reaches := func(to string) { r.prints("kubectl exec client -- ping -c1 -W2 "+to, "… 1 packets received …") }

	withClient(func() {
		reaches(farClient)
		route(other, toRouter)
		r.prints("kubectl exec client -- nslookup -type=a kubernetes.default.svc.cluster.local", "Address: 10.96.0.1")
	})

	r.nad("office", manual.Code(r.t, "guides/dhcp.md", `"priority"`))
	withClient(func() {
		route(farClient, toCluster)
		reaches(other)
		reaches("192.168.1.1")
	})

	option121 := manual.Code(r.t, "guides/dhcp.md", "vendor-class-identifier")
	r.nad("office", option121)
	withClient(func() {
		route("172.20.0.1", toRouter)
		route(farClient, toCluster)
	})
	r.nad("office", replaced(r.t, option121, "k8s-pods", "laptop"))
	withClient(func() { route(farClient, toRouter) })

	r.pipe(manual.Code(r.t, "guides/dhcp.md", "kind: NetworkAttachmentDefinition"), "kubectl replace -f -")
	r.run(manual.Code(r.t, "guides/primary-network.md", "clusterRoutes"))
	withClient(func() {
		reaches(farClient)
		reaches(other)
	})
	r.remove("other")
}
