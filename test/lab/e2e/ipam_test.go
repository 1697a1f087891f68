// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package e2e_test

import (
	"fmt"
	"regexp"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"

	"github.com/weftnet/weft/test/manual"
)

// TestIPAM follows docs/guides/ipam.md on two nodes.
func TestIPAM(t *testing.T) {
	needs(t, twoNodes)
	r := newIPAMRig(t)
	r.follow(manual.Section(t, "guides/ipam.md", "Enable IPAM"))
	r.command("kubectl rollout status daemonset/weft-agent --namespace=" + agentNamespace)
	r.virtualMachine() // first, because a link with macvlan interfaces cannot join a bridge
	peer := r.dualStack()
	r.sticky(peer)
	r.hotPlug(peer)
	r.fullPool()
	r.probe()
	r.deleteDuringOutage()
	r.command("kubectl delete ipamclaim db-0.net1")
	r.command("kubectl scale deployment/web statefulset/db --replicas=0")
	r.waitForNoLeases()
	r.follow(manual.Section(t, "guides/ipam.md", "Turn IPAM off")) // fails if Helm has deleted the CRD
}

// dualStack returns one of the guide's pods.
func (r *ipamRig) dualStack() *corev1.Pod {
	outputs := r.follow(manual.Section(r.t, "guides/ipam.md", "Create a network"))
	if pools := outputs["weft get pools"]; !regexp.MustCompile(`-192\.168\.50\.254/24 .*239 +4 +235`).MatchString(pools) {
		r.t.Errorf("want 4 of 239 addresses used:\n%s", pools)
	}
	names := strings.Fields(r.kubectl("get", "pods", "--selector=app=web", "--output=jsonpath={.items[*].metadata.name}"))
	first := r.get(names[0])
	nodes := map[string]bool{}
	for _, name := range names {
		pod := r.get(name)
		ips := r.ips(pod)
		if len(ips) != 2 || !strings.HasPrefix(ips[0], "192.168.50.") || !strings.HasPrefix(ips[1], "fd00:50:") {
			r.t.Fatalf("pod %s has %s", name, ips)
		}
		r.awaitHolders(ips, name) // so no other pod has them
		has(r.t, outputs["weft get addresses"], ips...)
		has(r.t, pod.Annotations[statusAnnotation], ips...)
		r.ping(first, ips)
		nodes[pod.Spec.NodeName] = true
	}
	if len(nodes) < 2 {
		r.t.Error("the pods were scheduled on one node")
	}
	r.step("dual-stack pods reach each other across nodes")
	return first
}

func (r *ipamRig) sticky(peer *corev1.Pod) {
	outputs := r.follow(manual.Section(r.t, "guides/ipam.md", "StatefulSets"))
	old := r.get("db-0")
	ips := r.ips(old)
	has(r.t, outputs["kubectl get ipamclaim db-0.net1"], ips...)
	r.kubectl("scale", "statefulset/db", "--replicas=0")
	r.gone("db-0")
	r.awaitHolders(ips, noHolder)
	r.kubectl("cordon", old.Spec.NodeName)
	defer r.kubectl("uncordon", old.Spec.NodeName)
	r.kubectl("scale", "statefulset/db", "--replicas=1")
	r.wantIPs(r.running("db-0"), ips)
	r.ping(peer, ips)
	r.step("a StatefulSet's pod keeps its addresses on another node")
}

func (r *ipamRig) hotPlug(peer *corev1.Pod) {
	r.create("plug", "")
	pod := r.running("plug")
	r.setNetworks("plug", "leased")
	r.hasLinks("plug", "net1")
	ips := r.ips(pod)
	r.awaitHolders(ips, "plug")
	r.ping(peer, ips)
	r.setNetworks("plug", "")
	r.hasLinks("plug")
	r.awaitHolders(ips, noLease)
	r.remove("plug")
	r.step("hot-plug leases addresses and releases them")
}

func (r *ipamRig) fullPool() {
	only := []string{"192.168.70.5"}
	r.nad("tiny", `{"cniVersion":"1.0.0","type":"macvlan","master":"data","ipam":{"type":"weft-ipam","range":"192.168.70.5-192.168.70.5/24"}}`)
	r.create("first", "tiny", r.on(0))
	r.wantIPs(r.running("first"), only)
	r.create("second", "tiny", r.on(1))
	r.step("%s", r.event("second", "no free address", "192.168.70.0/24", r.ns+"/tiny").Message)
	r.remove("first")
	r.wantIPs(r.running("second"), only)
	r.remove("second")
	r.step("a pod waits for a full pool")
}

// probe lets a pod with static addresses stand for a host that Weft does not know.
func (r *ipamRig) probe() {
	const macvlan = `{"cniVersion":"1.0.0","type":"macvlan","master":"data","ipam":`
	taken := []string{"192.168.71.1", "fd00:71::1"}
	// With an IPv6 gateway, the plugin waits until the address is valid.
	r.nad("fixed", macvlan+`{"type":"static","addresses":[{"address":"192.168.71.1/24"},{"address":"fd00:71::1/64","gateway":"fd00:71::ffff"}]}}`)
	r.nad("probed", macvlan+`{"type":"weft-ipam","probe":true,"order":"lowest","ipRanges":[{"range":"192.168.71.0/24"},{"range":"fd00:71::/64"}]}}`)
	r.create("server", "fixed", r.on(0))
	r.running("server")
	r.create("client", "probed", r.on(1))
	r.step("%s", r.event("client", "192.168.71.1 is already used by the host with MAC", "the next attempt gets another address").Message)
	client := r.running("client")
	r.wantIPs(client, []string{"192.168.71.2", "fd00:71::2"})
	r.ping(client, taken)
	has(r.t, r.command("weft get addresses -A"), "answered a probe")
	r.remove("client")
	r.remove("server")
	r.kubectl("delete", "addressleases", "--selector=holder.weftnet.github.io/foreign_host")
	r.step("the kubelet's retry avoids another host's addresses")
}

// deleteDuringOutage lets a pod finish, which makes the kubelet run DEL without the API server.
func (r *ipamRig) deleteDuringOutage() {
	r.create("job", "leased", func(p *corev1.Pod) {
		p.Spec.RestartPolicy = corev1.RestartPolicyNever
		p.Spec.Containers[0].Command = []string{"sh", "-c", "while ip link show net1 | grep -q ,UP; do sleep 1; done"}
	})
	pod := r.running("job")
	ips := r.ips(pod)
	records := func() string { return r.shell("grep -rl " + string(pod.UID) + " /var/lib/weft/attachments || true") }
	if records() == "" {
		r.t.Fatal("the pod has no record")
	}
	r.stopAgent()
	r.withoutAPIServer(func() {
		r.inNetwork(pod, "ip", "link", "set", "net1", "down")
		r.wait("DEL", func() error {
			if left := records(); left != "" {
				return fmt.Errorf("left: %s", left)
			}
			return nil
		})
	})
	r.awaitHolders(ips, "job")
	r.startAgent()
	r.step("the agent is back")
	r.awaitHolders(ips, noLease)
	r.step("DEL needs neither agent nor API server")
}
