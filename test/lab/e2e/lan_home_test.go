// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package e2e_test

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/weftnet/weft/test/lab"
	"github.com/weftnet/weft/test/manual"
)

// The lab's management network is the reader's LAN.
const (
	homeSubnet       = "172.31.255."
	homeControlPlane = homeSubnet + "1"
	homePod          = homeSubnet + "200"
	homeRouter       = homeSubnet + "254"

	unlistedClient = "203.0.113.5" // behind the router like farClient, but the example has no route to it
	homeExample    = "examples/cluster/home-lan.yaml"
)

// homeRig is the cluster of a reader of the LAN guide. The nodes, the API server and a router share one LAN.
type homeRig struct {
	*manualRig
	router  netns  // also the LAN's other devices; replies by eth0 do not reach the clients behind it
	example string // the reader's copy of homeExample
}

func newHomeRig(t *testing.T) *homeRig {
	t.Helper()
	r := &homeRig{manualRig: newManualRig(t, "unused0"), router: newOutside(t), example: filepath.Join(t.TempDir(), "home-lan.yaml")}
	if err := r.cp.ConnectHost(t.Context(), int(r.router), "lan"); err != nil {
		t.Fatal(err)
	}
	r.router.run(t, fmt.Sprintf(`ip link set lan up; ip address add %s/24 dev lan; ip address add %s dev lo
		sysctl -w net.ipv4.ip_forward=1; ip route add 10.0.0.0/8 via %s; ip route add 224.0.0.0/4 dev lan`, homeRouter, unlistedClient, homeControlPlane))

	const rename = "ip link set %s down; ip link set %[1]s name %s up; ip address replace 192.168.1.10/24 dev %[2]s; ip route add default via " + homeControlPlane
	r.onNodes(fmt.Sprintf(rename, "mgmt", "eth1"))
	r.moveIPv6("eth1")
	t.Cleanup(func() {
		r.onNodes("ip link delete br1 || true; iptables -F FORWARD; ip6tables -F FORWARD; " + fmt.Sprintf(rename, "eth1", "mgmt"))
		r.moveIPv6("mgmt")
	})
	if hasIPv6() {
		r.advertiseNodePrefix()
	}

	text, err := os.ReadFile(filepath.Join(r.cp.Root(), homeExample))
	if err == nil {
		err = os.WriteFile(r.example, []byte(r.edit(string(text), 0)), 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
	return r
}

// edit replaces the guide's addresses with those of the lab and of one node.
func (r *homeRig) edit(text string, node int) string {
	return regexp.MustCompile(`192\.168\.1\.\d+`).ReplaceAllStringFunc(text, func(address string) string {
		switch host := strings.TrimPrefix(address, "192.168.1."); host {
		case "1":
			return homeRouter
		case "10":
			return r.cp.Nodes()[node].AddressIn(lab.IPv4)
		default:
			return homeSubnet + host
		}
	})
}

// onNodes runs a script with the guide's addresses on each node.
func (r *homeRig) onNodes(script string) {
	r.t.Helper()
	for i, node := range r.cp.Nodes() {
		netns(node.PID()).run(r.t, r.edit(script, i))
	}
}

// follow runs the blocks of a section: sh on the reader's machine, bash on each node, and yaml with kubectl apply.
// The nodes must still be reachable afterwards.
func (r *homeRig) follow(section manual.Part) (out string) {
	r.t.Helper()
	for _, block := range section.Blocks {
		switch text := block.Text; block.Language {
		case "sh":
			out = r.run(strings.ReplaceAll(text, homeExample, r.example))
		case "bash":
			r.onNodes(text)
		case "yaml":
			if !strings.Contains(section.Text, homeExample) { // otherwise a command applies that file
				lab.Apply(r.t, r.edit(text, 0), "--namespace="+r.ns)
			}
		}
	}
	r.nodesAnswer()
	return out
}

// nodesAnswer checks that the router, the API server's host and the other nodes reach each node.
func (r *homeRig) nodesAnswer() {
	r.t.Helper()
	for _, node := range r.cp.Nodes() {
		ping := "busybox ping -c1 -W3 " + node.Address
		r.router.run(r.t, ping)
		r.onNodes(ping)
		if err := r.cp.Script(r.t.Context(), ping); err != nil {
			r.t.Fatalf("the API server's host does not reach %s: %v", node.Name, err)
		}
	}
}

// withDebianPlugins runs f while the nodes have the plugins of Debian's containernetworking-plugins.
func (r *homeRig) withDebianPlugins(f func()) {
	r.t.Helper()
	forEach := func(script string) {
		for _, node := range r.cp.Nodes() {
			if _, err := node.Exec(r.ctx(), "sh", "-ec", "cd /opt/cni/bin; for p in macvlan sbr; do "+script+"; done"); err != nil {
				r.t.Fatal(err)
			}
		}
	}
	forEach("cp /usr/lib/cni/$p $p.debian; ln $p $p.lab; mv $p.debian $p")
	defer forEach("mv $p.lab $p")
	f()
}

// pod returns the namespace of an app's pod, with the sysctls that it would inherit from a real node.
func (r *homeRig) pod(app string) netns {
	r.t.Helper()
	name := r.kubectl("get", "pods", "--selector=app="+app, "--field-selector=status.phase=Running", "--output=jsonpath={.items[0].metadata.name}")
	pod := netns(r.pid(r.get(name)))
	pod.run(r.t, lab.LinkSysctls)
	return pod
}
