// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package e2e_test

import (
	"testing"

	corev1 "k8s.io/api/core/v1"
	"sigs.k8s.io/yaml"

	"github.com/weftnet/weft/test/lab"
	"github.com/weftnet/weft/test/manual"
)

// The recipes of the guides on pod networks, addresses, Services, storage and overlays work as written.
func TestRecipes(t *testing.T) {
	needs(t, twoNodes)
	r := newManualRig(t, "eth1")
	r.run(installChart + "operator.replicas=1")
	r.paste(manual.Section(t, "guides/pod-networks.md", "Define a network"))
	r.addLAN(newOutside(t), "eth2", "10.18.1.1")
	r.addressRecipes()
	r.linkRecipes()
	r.deletionRecipe()
	r.separateNetworksRecipe()
	r.fullRangeRecipe()
	r.migrationNetworkRecipe()
	r.overlayRecipe()
	r.cloudRecipe()
	r.storageRecipes()
	r.serviceRecipes()
}

// networkWorks is the verdict of weft check network.
const networkWorks = "works between these 2 nodes"

// paste runs the blocks of a section: sh on the reader's machine, bash on each node, and yaml with kubectl apply.
// It returns the output of the last sh block. replace holds pairs of the guide's text and the lab's.
func (r *manualRig) paste(section manual.Part, replace ...string) (out string) {
	r.t.Helper()
	for _, block := range section.Replace(replace...).Blocks {
		switch text := labImages(block.Text); block.Language {
		case "sh":
			out = r.run(text)
		case "bash":
			r.onEachNode(text)
		default:
			r.pipe(text, "kubectl apply --warnings-as-errors -f -")
		}
	}
	return out
}

func (r *manualRig) onEachNode(script string) {
	r.t.Helper()
	for _, node := range r.cp.Nodes() {
		netns(node.PID()).run(r.t, script)
	}
}

// pastedNetworks returns the networks annotation in the first block of a section.
func (r *manualRig) pastedNetworks(section manual.Part, replace ...string) string {
	r.t.Helper()
	var pod corev1.Pod
	if err := yaml.UnmarshalStrict([]byte(section.Replace(replace...).Blocks[0].Text), &pod); err != nil {
		r.t.Fatal(err)
	}
	return pod.Annotations[networksAnnotation]
}

// startOnSecondNode runs a pod on the node that the rig's other pods are not on.
func (r *manualRig) startOnSecondNode(name, networks string) *corev1.Pod {
	r.t.Helper()
	r.at(r.cp.Nodes()[1]).create(name, networks)
	return r.running(name)
}

func (r *manualRig) addressRecipes() {
	has(r.t, r.paste(manual.Section(r.t, "guides/pod-networks.md", "Give a pod a static IP")), "link/ether 02:00:00:00:0c:c8 ", "inet 10.12.0.200/24 ")

	other := *r.rig
	other.ns = lab.Namespace(r.t)
	other.create("visitor", r.pastedNetworks(manual.Section(r.t, "guides/pod-networks.md", "Use one network in every namespace"), "default/", r.ns+"/"))
	other.running("visitor")
	other.exec("visitor", "ping", "-c1", "-W5", "10.12.0.200")
	other.remove("visitor")

	r.paste(manual.Section(r.t, "guides/pod-networks.md", "Read the address inside the pod"))
	address := r.address(r.running("server"), "net1", "10.12.0.")
	r.prints("kubectl exec fixed -- timeout 5 wget -qO- http://"+address+":8080/", address)
	r.prints("kubectl exec server -- cat /etc/networks.d/status.json", `… "`+address+`" …`)
	r.run("kubectl delete pod fixed server --now")
}

func (r *manualRig) linkRecipes() {
	r.paste(manual.Section(r.t, "guides/pod-networks.md", "Route other subnets through the network"))
	r.paste(manual.Section(r.t, "guides/pod-networks.md", "An interface without an address"))
	r.paste(manual.Section(r.t, "guides/pod-networks.md", "Set sysctls, the MTU or a bandwidth limit"))
	r.paste(manual.Section(r.t, "guides/pod-networks.md", "Give a pod a whole NIC by passthrough"))
	r.create("links", "routed,raw,tuned,whole", withNetAdmin)
	pod := r.running("links")
	r.prints("kubectl exec links -- ip route", "172.20.0.0/16 via 10.16.0.1 dev net1 …\n172.21.0.0/16 via 10.16.0.2 dev net1 …\ndefault via … dev eth0 …")
	r.prints("kubectl exec links -- cat /sys/class/net/net3/mtu /proc/sys/net/ipv6/conf/net3/autoconf /proc/sys/net/ipv4/ip_forward", "1400\n0\n1")
	r.address(pod, "net4", "10.18.0.")

	if got := r.links(pod)["net2"].global(); len(got) > 0 {
		r.t.Errorf("net2 has %s, want no address", got)
	}
	peer := r.address(r.startOnSecondNode("peer", "extra"), "net1", "10.12.0.")
	r.run("kubectl exec links -- sh -ec 'ip address add 10.12.0.1/24 dev net2; ping -c1 -W5 " + peer + "'")
	if warnings := r.kubectl("get", "events", "--field-selector=involvedObject.name=links,type=Warning"); warnings != "" {
		r.t.Errorf("want no warning, got\n%s", warnings)
	}
	r.remove("links", "peer")
	r.wait("eth2 to return to the node", func() error { return netns(r.node.PID()).try(r.t.Context(), "ip link show eth2") })
	r.onEachNode("ip link set eth2 up")
}

// deletionRecipe deletes the NAD too early, while two pods have a connection on it.
func (r *manualRig) deletionRecipe() {
	r.crossesNodes("extra", "net1", "10.12.0.", "1500")
	far := r.address(r.get("far"), "net1", "10.12.0.")
	stillOpen := r.openEcho("near", "far", far)

	steps := manual.Section(r.t, "guides/pod-networks.md", "Delete a network").Replace("default", r.ns).Blocks
	has(r.t, r.run(steps[0].Text), "near", "far")
	r.run(steps[1].Text)
	r.create("late", "extra")
	r.event("late", "does not exist")
	stillOpen()
	r.remove("near", "far")
	r.waitForNoLeases()

	r.pipe(manual.Code(r.t, "guides/pod-networks.md", "{name: extra}"), "kubectl apply -f -")
	r.running("late")
	r.remove("late")
}

// migrationNetworkRecipe omits the last step, which needs KubeVirt.
func (r *manualRig) migrationNetworkRecipe() {
	steps := manual.Section(r.t, "guides/kubevirt.md", "A dedicated migration network").Replace("kubevirt", r.ns)
	r.pipe(steps.Blocks[0].Text, "kubectl apply --warnings-as-errors -f -")
	has(r.t, r.run(steps.Blocks[1].Text), networkWorks)
	r.refusesOtherNamespaces("migration")
}

// refusesOtherNamespaces checks that a pod of an unlisted namespace cannot join a network.
func (r *manualRig) refusesOtherNamespaces(network string) {
	r.t.Helper()
	tenant := *r.rig
	tenant.ns = lab.Namespace(r.t)
	tenant.create("joiner", r.ns+"/"+network)
	tenant.event("joiner", "allowed-namespaces")
	if status := tenant.status(tenant.get("joiner")); len(status) > 0 {
		r.t.Errorf("a pod of an unlisted namespace has the interfaces %+v, want none", status)
	}
	tenant.remove("joiner")
}

// crossesNodes starts the pods near and far on two nodes, and sends a packet that fills the MTU between them.
func (r *manualRig) crossesNodes(networks, link, subnet, mtu string) {
	r.t.Helper()
	r.create("near", networks)
	far := r.address(r.startOnSecondNode("far", networks), link, subnet)
	near := r.running("near")
	has(r.t, r.inNetwork(near, "ip", "link", "show", link), " mtu "+mtu+" ")
	r.run("kubectl exec near -- ping -c1 -W5 -s $((" + mtu + "-28)) " + far)
}

// cloudRecipe uses macvlan, because the host's kernel may lack ipvlan.
func (r *manualRig) cloudRecipe() {
	r.lints(manual.Section(r.t, "platforms/clouds.md", "Use addresses that the cloud assigned").Blocks[0].Text)
	nodes := r.cp.Nodes()
	out := r.paste(manual.Section(r.t, "platforms/clouds.md", "Use addresses that the cloud assigned"), "ipvlan", "macvlan", "node-1", nodes[0].Name, "node-2", nodes[1].Name)
	has(r.t, out, networkWorks)
	r.crossesNodes("cloud", "net1", "10.0.8.", "1500")
	r.prints("kubectl exec near -- ip -4 address show net1 | grep -E 'inet 10.0.8.(1[6-9]|2[0-9]|3[01])/'", "inet …")
	r.prints("kubectl exec far -- ip -4 address show net1 | grep -E 'inet 10.0.8.(3[2-9]|4[0-7])/'", "inet …")
	r.remove("near", "far")
}

func (r *manualRig) lints(manifest string) {
	r.t.Helper()
	has(r.t, r.run("weft lint -f - <<'END'\n"+manifest+"END"), "0 faults, 0 warnings")
}
