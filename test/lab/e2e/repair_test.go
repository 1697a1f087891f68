// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package e2e_test

import (
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/weftnet/weft/test/lab"
)

// lossGateway is the node's address at the far end of the master lost0.
const lossGateway = "10.59.0.254"

func (r *rig) createMaster() {
	r.t.Helper()
	r.shell("ip link add lost0 up type veth peer name lost1; ip link set lost1 up; ip address add " + lossGateway + "/24 dev lost1")
}

func (r *rig) deleteMaster() { r.t.Helper(); r.shell("ip link delete lost0") }

// startOnMaster runs the pod web, whose default route leads through a macvlan on lost0.
func (r *rig) startOnMaster(ipam string) {
	r.t.Helper()
	r.createMaster()
	r.t.Cleanup(func() { r.shell("ip link delete lost0 || true") })
	r.nad("lan", `{"cniVersion":"1.0.0","type":"macvlan","master":"lost0","ipam":`+ipam+`}`)
	r.create("web", `[{"name":"lan","default-route":["`+lossGateway+`"]}]`, serving)
	r.running("web")
}

// webState describes what a repair must keep: the process, net1, and the IPv4 routes and rules.
func (r *rig) webState() string {
	r.t.Helper()
	pod := r.get("web")
	net1 := r.links(pod)["net1"]
	routing := strings.Split(r.inNetwork(pod, "sh", "-c", "ip -4 rule; ip -4 route show table all"), "\n")
	slices.Sort(routing)
	return fmt.Sprintf("process %d, net1 %s %s\n%s", r.pid(pod), net1.MAC, net1.global(), strings.Join(routing, "\n"))
}

// nodeReaches waits until web answers the node at an address.
func (r *rig) nodeReaches(address string) {
	r.t.Helper()
	r.wait("the node to reach "+address, func() error {
		_, err := r.node.Exec(r.ctx(), "timeout", "1", "busybox", "wget", "-q", "-O-", "http://"+net.JoinHostPort(address, "8080"))
		return err
	})
}

// restoreMaster creates lost0 again and waits until web is back in the state before.
func (r *rig) restoreMaster(address, before string) {
	r.t.Helper()
	start := time.Now()
	r.createMaster()
	r.nodeReaches(address)
	r.step("the pod is reachable %.1f s after its master was recreated", time.Since(start).Seconds())
	r.hasLinks("web", "net1")
	if after := r.webState(); after != before {
		r.t.Errorf("after the repair:\n%s\nwant:\n%s", after, before)
	}
	r.nodeReaches(r.get("web").Status.PodIP)
}

// The default agent, which has no privileges for pods' namespaces, reports the loss. Hot-plug repairs it.
func TestLostInterface(t *testing.T) {
	r := newRig(t)
	r.create("first", "") // creates the primary network's bridge
	r.running("first")
	r.probeFromNodeAddress()
	r.remove("first")
	r.startOnMaster(`{"type":"host-local","subnet":"10.59.0.0/24","routes":[{"dst":"198.51.100.0/24"}]}`)
	address := r.address(r.get("web"), "net1", "10.59.0.")
	before := r.webState()
	r.deleteMaster()
	r.event("web", "the interface is lost", "lost0")
	r.hasLinks("web")
	if got := r.metrics()["weft_lost_interfaces"]; got != 1 {
		t.Errorf("weft_lost_interfaces is %v, want 1", got)
	}
	r.nodeReaches(r.get("web").Status.PodIP)

	r.with("upkeep")
	r.agentReady()
	r.restoreMaster(address, before)
	r.deleteMaster()
	r.restoreMaster(address, before)
	r.remove("web")
}

func TestLostLeasedInterface(t *testing.T) {
	needs(t, twoNodes)
	r := newIPAMRig(t)
	r.helm("upgrade", "--reset-then-reuse-values", "--set=ipam.enabled=true,services.enabled=true")
	r.startOnMaster(`{"type":"weft-ipam","range":"10.59.0.0/24","gateway":"` + lossGateway + `"}`)
	lab.Apply(t, `{"apiVersion":"v1","kind":"Service","spec":{"clusterIP":"None"},"metadata":{"name":"web","annotations":
		{"k8s.v1.cni.cncf.io/service-network":"lan","weftnet.github.io/selector":"serves=web"}}}`, "--namespace="+r.ns)
	published := func(want string) {
		t.Helper()
		r.wait("the Service's endpoints", func() error {
			if got := r.kubectl("get", "endpointslices", "--output=jsonpath={.items[*].endpoints[*].addresses[*]}"); got != want {
				return fmt.Errorf("are %q, want %q", got, want)
			}
			return nil
		})
	}
	addresses := r.ips(r.get("web"))
	before := r.webState()
	published(addresses[0])
	r.deleteMaster()
	published("")
	r.awaitHolders(addresses, "web")
	r.restoreMaster(addresses[0], before)
	published(addresses[0])
	r.deleteMaster()
	r.restoreMaster(addresses[0], before)
	r.remove("web")
	r.awaitHolders(addresses, noLease)
}

// The host's kernel may lack bonds, VLANs and ipvlan, so this runs on a VM node.
func TestLostBondAndVLAN(t *testing.T) {
	needs(t, vmNode)
	base := newRig(t)
	base.with("upkeep")
	r := base.startMachine("bonded")
	own := r.node
	defer func() { r.node = own }()
	r.node = r.machine
	r.wait("the VM's agent", r.rolledOut)

	// The bond's only port leads to the peers 10.60.N.254, which stand for hosts in VLAN N.
	const (
		ip    = `set -e; ip() { /usr/bin/ip "$@"; }; ` // not busybox
		peers = `ip link add port type veth peer name far; ip link set far up
			for n in 1 2 3; do ip link add far.$n link far up type vlan id $n; ip address add 10.60.$n.254/24 dev far.$n; done`
		bond  = "ip link add lan type bond mode active-backup; ip link set port down; ip link set port master lan; ip link set lan up; "
		vlans = "for n in 1 2; do ip link add lan.$n link lan up type vlan id $n; done"
	)
	r.on(ip + peers + "; " + bond + vlans)
	for n, keys := range []string{`"type":"macvlan","master":"lan.1"`, `"type":"ipvlan","master":"lan.2"`, `"type":"vlan","master":"lan","vlanId":3`} {
		r.nad(fmt.Sprint("vlan", n+1), fmt.Sprintf(`{"cniVersion":"1.0.0",%s,"ipam":{"type":"host-local","subnet":"10.60.%d.0/24"}}`, keys, n+1))
	}
	r.create("web", "vlan1,vlan2,vlan3", defaultCapabilities)
	r.running("web")
	const state = `cat /proc/1/stat | cut -d' ' -f22; cat /sys/class/net/net1/address; ip -o -4 address | awk '{print $2, $4}' | sort`
	reachesPeers := func() {
		t.Helper()
		r.podPrints("web", "for n in 1 2 3; do ping -c1 -W2 -I net$n 10.60.$n.254 || exit; done; echo reached", "reached")
	}
	reachesPeers()
	before := r.exec("web", "sh", "-c", state)

	for _, c := range []struct{ what, remove, restore, event string }{
		{"VLANs", "ip link delete lan.1; ip link delete lan.2", vlans, "net2: the interface is lost"},
		{"bond", "ip link delete lan", bond + vlans, "net3: the interface is lost"},
	} {
		r.on(ip + c.remove)
		r.event("web", c.event)
		r.on(ip + c.restore)
		reachesPeers()
		r.step("the pod reaches its peers after the %s came back", c.what)
		if after := r.exec("web", "sh", "-c", state); after != before {
			t.Errorf("after recreating the %s:\n%s\nwant:\n%s", c.what, after, before)
		}
	}
	r.remove("web")
	r.wait("the pod's state to be removed", func() error {
		if left := r.on(listPodState); left != "" {
			return errors.New(left)
		}
		return nil
	})
}
