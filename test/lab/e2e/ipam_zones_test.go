// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package e2e_test

import (
	"fmt"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"

	"github.com/weftnet/weft/test/lab"
	"github.com/weftnet/weft/test/lab/image"
	"github.com/weftnet/weft/test/manual"
)

// TestIPAMZones runs examples/cluster/zones.yaml on two nodes whose NICs lead to different segments. Only a
// router joins those.
func TestIPAMZones(t *testing.T) {
	needs(t, twoNodes)
	r := &zoneRig{newIPAMRig(t)}
	r.follow(manual.Section(t, "guides/ipam.md", "Enable IPAM"))
	r.command("kubectl rollout status daemonset/weft-agent --namespace=" + agentNamespace)
	forward := r.router()
	r.setZone(0, "a")
	r.setZone(1, "b")
	example, err := os.ReadFile(filepath.Join(r.cp.Root(), "examples/cluster/zones.yaml"))
	if err != nil {
		t.Fatal(err)
	}
	lab.Apply(t, strings.NewReplacer("eth1", "uplink", "busybox:1.37", image.BusyboxName).Replace(string(example)), "--namespace="+r.ns)
	r.command("kubectl rollout status daemonset/zoned")
	a, b := r.podIn(0, "10.1.0.0/24"), r.podIn(1, "10.2.0.0/24")
	addressB := r.ips(b)

	r.step("packets need the router")
	if r.inPod(t.Context(), a, "ping", "-c1", "-W1", addressB[0]).Run() == nil {
		t.Fatal("the zones reach each other although the router does not forward")
	}
	forward()
	r.ping(a, addressB)
	r.ping(b, r.ips(a))
	for pod, want := range map[*corev1.Pod]bool{a: true, b: false} {
		routes, err := r.inPod(t.Context(), pod, "ip", "route").Output()
		if err != nil || strings.Contains(string(routes), "192.168.90.0/24 via 10.1.0.2") != want {
			t.Errorf("pod %s has the routes\n%s%v; want zone a's own route: %t", pod.Name, routes, err, want)
		}
	}
	if pools := r.command("weft get pools"); !strings.Contains(strings.Join(strings.Fields(pools), " "), "-10.2.0.254/24 topology.kubernetes.io/zone=b 253 1 252") {
		t.Error("want a pool of zone b with one address in use")
	}

	r.step("a changed label affects only new pods")
	r.setZone(1, "c")
	r.kubectl("annotate", "pod", b.Name, "--overwrite", "k8s.v1.cni.cncf.io/networks=routed,routed")
	r.awaitMessage("topology.kubernetes.io/zone=c")
	r.wantIPs(b, addressB)
	r.ping(a, addressB)
	r.setZone(1, "b")
	r.kubectl("delete", "daemonset/zoned", "--cascade=foreground")
	r.awaitHolders(addressB, noLease)
	r.knownAddresses()
}

// knownAddresses follows the guide's section on claims that are made beforehand, and swaps two addresses.
func (r *zoneRig) knownAddresses() {
	r.follow(manual.Section(r.t, "guides/ipam.md", "A known address for each ordinal"))
	chosen := []string{"192.168.50.10"}
	r.awaitHolders(chosen, noHolder)
	lab.Apply(r.t, `apiVersion: apps/v1
kind: StatefulSet
metadata: {name: dns}
spec:
  replicas: 2
  selector: {matchLabels: {app: dns}}
  template:
    metadata: {labels: {app: dns}, annotations: {k8s.v1.cni.cncf.io/networks: fixed}}
    spec:
      terminationGracePeriodSeconds: 1
      containers: [{name: main, image: "`+image.BusyboxName+`", command: [sleep, "86400"]}]
`, "--namespace="+r.ns)
	r.command("kubectl rollout status statefulset/dns")
	r.wantIPs(r.get("dns-0"), chosen)
	picked := r.ips(r.get("dns-1"))

	r.kubectl("annotate", "ipamclaim/dns-0.net1", "--overwrite", "weftnet.github.io/ips="+picked[0])
	r.kubectl("annotate", "ipamclaim/dns-1.net1", "--overwrite", "weftnet.github.io/ips="+chosen[0])
	r.kubectl("delete", "pod", "dns-0", "dns-1")
	r.awaitHolders(picked, "dns-0")
	r.awaitHolders(chosen, "dns-1")
	r.wantIPs(r.running("dns-0"), picked)
	r.wantIPs(r.running("dns-1"), chosen)
	r.ping(r.get("dns-0"), chosen)

	r.kubectl("delete", "statefulset/dns", "--cascade=foreground")
	r.awaitHolders(append(chosen, picked...), noHolder) // chosen addresses outlive the StatefulSet

	r.kubectl("delete", "ipamclaim/dns-0.net1", "ipamclaim/dns-1.net1")
	r.awaitHolders(append(chosen, picked...), noLease)
}

type zoneRig struct{ *ipamRig }

func (r *zoneRig) setZone(node int, zone string) {
	name := r.cp.Nodes()[node].Name
	r.kubectl("label", "node", name, "--overwrite", corev1.LabelTopologyZone+"="+zone)
	r.t.Cleanup(func() { r.cp.Kubectl(r.ctx(), "", "label", "node", name, corev1.LabelTopologyZone+"-") })
}

// router starts a network namespace with a veth to each of two nodes, and returns a function that turns forwarding on.
func (r *zoneRig) router() (forward func()) {
	router := exec.CommandContext(r.t.Context(), "unshare", "--net", "sh", "-c", "echo; exec sleep infinity")
	started, err := router.StdoutPipe()
	if err == nil {
		err = router.Start()
	}
	if err == nil {
		_, err = started.Read(make([]byte, 1))
	}
	if err != nil {
		r.t.Fatal(err)
	}
	r.t.Cleanup(func() { _ = router.Wait() }) // the test's context has ended it
	run := func(script string) {
		out, err := exec.CommandContext(r.t.Context(), "nsenter", "--target", strconv.Itoa(router.Process.Pid), "--net", "sh", "-ec", script).CombinedOutput()
		if err != nil {
			r.t.Fatalf("run %s: %v: %s", script, err, out)
		}
	}
	run("echo 0 >/proc/sys/net/ipv4/ip_forward")
	for i, n := range r.cp.Nodes()[:2] {
		run(fmt.Sprintf("ip link add zone%[1]d up type veth peer name uplink netns %[2]d; ip address add 10.%[1]d.0.1/24 dev zone%[1]d", i+1, n.PID()))
		r.at(n).shell("ip link set uplink up")
	}
	return func() { run("echo 1 >/proc/sys/net/ipv4/ip_forward") }
}

// podIn returns the DaemonSet's pod on a node, whose address must be in the subnet.
func (r *zoneRig) podIn(node int, subnet string) *corev1.Pod {
	r.t.Helper()
	pod := r.get(r.kubectl("get", "pods", "--field-selector=spec.nodeName="+r.cp.Nodes()[node].Name, "--output=jsonpath={.items[0].metadata.name}"))
	if ips := r.ips(pod); len(ips) != 1 || !netip.MustParsePrefix(subnet).Contains(netip.MustParseAddr(ips[0])) {
		r.t.Fatalf("pod %s has %s, want one address in %s", pod.Name, ips, subnet)
	}
	return pod
}

func (r *zoneRig) awaitMessage(text string) {
	r.t.Helper()
	r.wait("an event with "+text, func() error {
		if messages := r.kubectl("get", "events", "--output=jsonpath={..message}"); !strings.Contains(messages, text) {
			return fmt.Errorf("events: %s", messages)
		}
		return nil
	})
}
