// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package vmi_test

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"regexp"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"

	"github.com/weftnet/weft/test/lab"
)

// sandbox is a pod on a nested node. Its namespaces are those of its compute container.
type sandbox struct {
	lab.Sandbox
	lab.Namespaces
	node *lab.NestedNode
}

// newSandbox creates a pod's namespaces.
func (r *migrationRig) newSandbox(node *lab.NestedNode, pod *corev1.Pod) *sandbox {
	r.t.Helper()
	s := &sandbox{node: node, ID: fmt.Sprintf("%x", sha256.Sum256([]byte(pod.UID))), NetNS: "/run/netns/" + pod.Name, Pod: pod}
	r.script(node.Namespaces, "ip netns add "+pod.Name)
	var err error
	s.Namespaces, err = r.machine.Hold(r.t.Context(), node.Enter()+" nsenter -n"+s.NetNS+" unshare -m",
		"mkdir -p /run/kubevirt-private; mount -t tmpfs tmpfs /run/kubevirt-private")
	check(r.t, err)
	return s
}

// launch attaches the next launcher pod on a node. The pod is not ready yet.
func (r *migrationRig) launch(node *lab.NestedNode) *sandbox {
	r.t.Helper()
	s := r.newSandbox(node, r.schedule(node.Name))
	check(r.t, node.Add(r.t.Context(), s.Sandbox))
	return s
}

// end ends a pod. Its object stays, as that of a migration's source does.
func (r *migrationRig) end(s *sandbox, phase corev1.PodPhase) {
	r.t.Helper()
	check(r.t, s.node.Del(r.t.Context(), s.Sandbox))
	r.script(s.node.Namespaces, "kill "+s.PID+"; ip netns delete "+s.Pod.Name)
	r.setPhase(s.Pod, phase)
}

func (r *migrationRig) script(in lab.Namespaces, script string) string {
	r.t.Helper()
	out, err := in.Script(r.t.Context(), script)
	check(r.t, err)
	return out
}

// binding returns a script that gives the current VMI to the command in test/lab/kubevirt/binding. It omits
// the interface named default, whose masquerade binding would need nft on the nodes.
func (r *migrationRig) binding(args ...string) string {
	r.t.Helper()
	vmi := r.get(vmis, name)
	vmi.SetManagedFields(nil)
	for _, field := range [][]string{{"spec", "networks"}, {"spec", "domain", "devices", "interfaces"}} {
		list, _, err := unstructured.NestedSlice(vmi.Object, field...)
		check(r.t, err)
		list = slices.DeleteFunc(list, func(entry any) bool { return entry.(map[string]any)["name"] == "default" })
		check(r.t, unstructured.SetNestedSlice(vmi.Object, list, field...))
	}
	text, err := vmi.MarshalJSON()
	check(r.t, err)
	return fmt.Sprintf("exec binding %s <<'END'\n%s\nEND", strings.Join(args, " "), text)
}

// link is a link in the output of ip -json.
type link struct {
	Name      string `json:"ifname"`
	MAC       string `json:"address"`
	Addresses []struct {
		IP    string `json:"local"`
		Scope string `json:"scope"`
	} `json:"addr_info"`
	Stats struct{ RX, TX struct{ Packets int } } `json:"stats64"`
}

func (l link) global() (ips []string) {
	for _, a := range l.Addresses {
		if a.Scope == "global" {
			ips = append(ips, a.IP)
		}
	}
	return ips
}

// links reads a pod's links from the kernel.
func (r *migrationRig) links(s *sandbox) map[string]link {
	r.t.Helper()
	var all []link
	check(r.t, json.Unmarshal([]byte(r.script(s.Namespaces, "ip -json -statistics address")), &all))
	byName := map[string]link{}
	for _, l := range all {
		byName[l.Name] = l
	}
	return byName
}

// networkStatus returns a pod's network-status annotation.
func (r *migrationRig) networkStatus(s *sandbox) string {
	r.t.Helper()
	pod, err := r.pods.Get(r.t.Context(), s.Pod.Name, metav1.GetOptions{})
	check(r.t, err)
	return pod.Annotations["k8s.v1.cni.cncf.io/network-status"]
}

// nic is an interface of the VM. A network namespace with an echo server plays the guest behind it.
type nic struct {
	network string
	mac     string
	ips     []string // of the pod's link; the guest gets only the first, over DHCP
	guest   lab.Namespaces
	cable   string // the process that connects the guest to a pod
	stream  *lab.Stream
}

// linkHash is the part that KubeVirt's link names for a network have in common.
func linkHash(network string) string { return fmt.Sprintf("%x", sha256.Sum256([]byte(network)))[:11] }

func podLink(network string) string { return "pod" + linkHash(network) }

// plug gives the guest an interface, which gets its address from KubeVirt, and connects to it.
func (r *migrationRig) plug(s *sandbox, network string) *nic {
	r.t.Helper()
	placeholder := r.links(s)[podLink(network)] // it has the MAC and addresses that Weft's link had
	n := &nic{network: network, mac: placeholder.MAC, ips: placeholder.global()}
	var err error
	n.guest, err = r.machine.Hold(r.t.Context(), "unshare -n",
		"ip tuntap add dev eth0 mode tap; ip link set eth0 up address "+placeholder.MAC+"; nc -ll -p 7 -e cat >/dev/null 2>&1 &")
	check(r.t, err)
	r.connect(n, s)
	r.wantLease(n)
	r.script(n.guest, "ip address add "+n.ips[0]+"/24 dev eth0")
	check(r.t, r.machine.ForgetNeighbours(r.t.Context())) // the address may have had another MAC
	n.stream, err = lab.Cluster(r.t).OpenStream(r.t.Context(), n.ips[0]+":7")
	check(r.t, err)
	return n
}

// connect connects a guest interface to a pod's tap.
func (r *migrationRig) connect(n *nic, s *sandbox) {
	r.t.Helper()
	n.cable = fmt.Sprintf("%s-%s-%s", s.Pod.Name, n.network, n.guest.PID)
	// The marker may be left from an earlier DHCP server, which ended with its process.
	check(r.t, s.Start(n.cable, "rm -f /run/kubevirt-private/dhcp_started-"+podLink(n.network)+"\n"+r.binding("connect", n.guest.PID, n.network)))
	r.wait("the carrier of "+n.network, func() error {
		_, err := n.guest.Script(r.t.Context(), "ip link show eth0 | grep -q LOWER_UP")
		return err
	})
}

func (r *migrationRig) disconnect(n *nic) {
	r.t.Helper()
	check(r.t, r.machine.End(r.t.Context(), n.cable))
}

// wantLease checks the address that KubeVirt's DHCP server offers.
func (r *migrationRig) wantLease(n *nic) {
	r.t.Helper()
	out := r.script(n.guest, "udhcpc -i eth0 -f -q -n -t 30 -T 2 -s /bin/true 2>&1")
	if got := regexp.MustCompile(`lease of (\S+) obtained`).FindStringSubmatch(out); got == nil || got[1] != n.ips[0] {
		r.t.Fatalf("the guest did not get %s on %s:\n%s", n.ips[0], n.network, out)
	}
}

// flows waits until the connections to the interfaces have carried more data.
func (r *migrationRig) flows(when string, nics ...*nic) {
	r.t.Helper()
	for _, n := range nics {
		if err := n.stream.Flows(); err != nil {
			r.t.Fatalf("the connection to %s %s: %v", n.network, when, err)
		}
	}
	r.step("data flows %s", when)
}
