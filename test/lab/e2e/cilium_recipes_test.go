// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package e2e_test

import (
	"fmt"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"

	"github.com/weftnet/weft/test/lab"
	"github.com/weftnet/weft/test/manual"
)

const (
	// The nodes' management network plays the guides' LAN.
	ciliumLAN    = "172.31.255."
	ciliumRouter = ciliumLAN + "254"
	inRouter     = "nsenter -n/run/netns/router "

	replaceKubeProxy = "kubeProxyReplacement: true\nautoDirectNodeRoutes: true\n"

	// dnsNode is what Cilium's agent on the DNS server's node would publish. That node is the control plane.
	dnsNode = `{apiVersion: cilium.io/v2, kind: CiliumNode, metadata: {name: dns},
  spec: {addresses: [{type: InternalIP, ip: ` + ciliumLAN + `1}], ipam: {podCIDRs: [` + dnsBlock + `]}}}`
	dnsBlock = "10.244.250.0/24"
)

// ciliumRig has a VM node on which Cilium replaces kube-proxy, and netplan manages the NIC.
type ciliumRig struct {
	*manualRig
	vm     *machineRig
	system *lab.System
	values string // Cilium's, from the manual
}

// The manual's values and recipes work on a node where Cilium replaces kube-proxy.
//
// Real: Cilium's agent and plugin with the ConfigMap of its chart, the kubelet, containerd, Weft's chart, netplan and
// CoreDNS. The reader's edits are the NIC's name and the LAN's addresses.
func TestCiliumWithoutKubeProxy(t *testing.T) {
	needs(t, vmNode)
	r := newCiliumRig(t)
	r.create("web", "", r.onVM, serving)
	r.create("host", "", r.onVM, serving, func(pod *corev1.Pod) { pod.Spec.HostNetwork = true })
	r.create("far", "", serving)
	for _, pod := range []string{"web", "host", "far"} {
		r.expose(pod)
		r.running(pod)
	}
	r.fetches("web", "far", "far")
	r.step("the values for a bridge work on a node without one")

	lan, _, _ := strings.Cut(r.run("cat "+homeExample), "---\n")
	r.pipe(onManagementLAN(lan), "kubectl apply -f -")
	r.defaultRouteKeepsServices()
	r.lanPodReachesItsNode()
	r.vlanPasses()
	r.bridgeSurvivesRestart()
}

func newCiliumRig(t *testing.T) *ciliumRig {
	t.Helper()
	r := &ciliumRig{manualRig: newReaderRig(t)}
	r.uninstallAtEnd()
	r.run(installChart + "ipam.enabled=true,operator.enabled=false")
	r.values = replaceKubeProxy + manual.Code(t, "platforms/cilium.md", "forceDeviceDetection") + manual.Code(t, "platforms/cilium.md", "vlanBypass")
	r.configureCilium(r.values)
	r.vm = r.withMachine(r.cp.StartCiliumMachine(t.Context(), "cilium-lan"))

	// In a user's cluster, the DNS server has a pod's address.
	const dns = "10.244.250.10"
	succeeds(t, r.cp.Script(t.Context(), "ip address add "+dns+" dev lo"))
	t.Cleanup(func() { succeeds(t, r.cp.Script(r.ctx(), "ip address delete "+dns+"/32 dev lo")) })
	r.run(`kubectl -n kube-system patch endpointslice kube-dns -p '{"endpoints":[{"addresses":["` + dns + `"]}]}'`)

	// The router knows no pod CIDR. It is in the VM, because the host's kernel may lack VLANs.
	succeeds(t, r.vm.machine.MovePFToManagement(t.Context()))
	r.vm.on(fmt.Sprintf(`set -e; /usr/bin/ip netns add router; /usr/bin/ip link set %s netns router name lan
		ip() { /usr/bin/ip -n router "$@"; }
		ip link set lan up; ip address add %s/24 dev lan
		ip link set lo up; ip address add %s dev lo
		ip link add link lan name vlan20 up type vlan id 20; ip address add 192.168.20.1/24 dev vlan20`, lab.PF, ciliumRouter, unlistedClient))
	var err error
	r.system, err = r.vm.machine.InstallDebian(t.Context(), onManagementLAN(netplanFile(strings.Join(r.nodeSettings(), ", "))))
	succeeds(t, err)
	succeeds(t, r.system.Boot(t.Context()))
	r.run("kubectl -n kube-system rollout status daemonset/weft-agent")
	return r
}

// onManagementLAN makes the reader's edits.
var onManagementLAN = strings.NewReplacer("eth1", "mgmt", `"192.168.1.1"`, `"`+ciliumRouter+`"`, "192.168.1.", ciliumLAN).Replace

// nodeSettings returns netplan's keys for the node's address.
func (r *ciliumRig) nodeSettings() []string {
	return []string{"addresses: [" + r.vm.machine.Address + "/24]", "routes: [{to: default, via: " + ciliumLAN + "1}]"}
}

func (r *ciliumRig) onVM(pod *corev1.Pod) { pod.Spec.NodeName = r.vm.machine.Name }

// administer runs a script as the node's administrator.
func (r *ciliumRig) administer(script string) string {
	r.t.Helper()
	script = onManagementLAN(script)
	out, err := r.system.Script(r.t.Context(), script)
	succeeds(r.t, err)
	r.step("%s\n%s", script, out)
	return out
}

// startServing starts a pod on the VM, and waits until it answers the router on net1.
func (r *ciliumRig) startServing(name, networks string) {
	r.t.Helper()
	r.create(name, networks, r.onVM, serving, withGracePeriod)
	r.running(name)
	r.answersRouter(r.reportedAddress(name, "net1")+":8080", name)
}

func (r *ciliumRig) answersRouter(host, server string) {
	r.t.Helper()
	r.wait("the router to reach "+host, func() error {
		_, err := r.vm.machine.Exec(r.t.Context(), "sh", "-c", inRouter+"timeout 10 wget -qO- http://"+host+" | grep -x "+server)
		return err
	})
	r.step("pod %s answers the router at %s", server, host)
}

// fails requires that a command in a pod gets no answer.
func (r *ciliumRig) fails(pod, command string) {
	r.t.Helper()
	has(r.t, r.exec(pod, "sh", "-c", "timeout 10 "+command+" || echo no answer"), "no answer")
}

func (r *ciliumRig) defaultRouteKeepsServices() {
	networks := onManagementLAN(r.pastedNetworks(manual.Section(r.t, "guides/primary-network.md", "Change the default route safely")))
	const lookUp = "nslookup -type=a kubernetes.default.svc.cluster.local"
	r.pipe(dnsNode, "kubectl apply -f -")
	r.wait("Cilium to route the DNS server's block", func() error {
		_, err := r.vm.machine.Exec(r.t.Context(), "sh", "-c", "ip route show "+dnsBlock+" | grep via")
		return err
	})
	r.startServing("early", networks)
	r.prints("kubectl exec early -- "+lookUp, "Address: 10.96.0.1")
	r.fetches("early", "web", "web")
	r.exec("early", "ping", "-c1", "-W10", unlistedClient)
	r.fails("early", "wget -qO- http://far") // its node runs no Cilium, so no route proves its block
	r.remove("early")
	r.run("kubectl delete ciliumnode dns")
	r.step("by default, a default-route pod has DNS on another node")

	r.run(manual.Code(r.t, "guides/primary-network.md", "clusterRoutes"))
	r.run("kubectl -n kube-system rollout status daemonset/weft-agent")
	r.startServing("routed", networks)
	r.prints("kubectl exec routed -- "+lookUp, "Address: 10.96.0.1")
	r.fetches("routed", "web", "web")
	r.fetches("routed", "far", "far")
	r.fetches("far", r.get("routed").Status.PodIP+":8080", "routed")
	r.exec("routed", "ping", "-c1", "-W10", unlistedClient)
	r.remove("routed")
	r.step("with the pod CIDR listed, a default-route pod has DNS and Services")
}

// lanPodReachesItsNode needs Weft's rules, because Cilium gives the pod's socket the address of the Service's
// endpoint, which is the node's.
func (r *ciliumRig) lanPodReachesItsNode() {
	r.startServing("home", "lan")
	r.fetches("home", "web", "web")
	r.fetches("web", "host", "host")
	r.fetches("home", "host", "host")
	r.fetches("home", r.get("host").Status.PodIP+":8080", "host")
	r.step("by default, a LAN pod reaches its own node, and a Service there")

	r.administer(nodeScript(manual.Between(r.t, "guides/prepare-nodes.md", "Give the node a macvlan", "Check the result"), "netplan"))
	r.fetches("home", "host", "host")
	r.remove("home")
	r.step("it still does when the node gets a macvlan")
}

func (r *ciliumRig) vlanPasses() {
	r.administer(nodeScript(manual.Between(r.t, "guides/prepare-nodes.md", "Add a VLAN link", "Check the result"), "netplan"))
	r.pipe(onManagementLAN(firstObject(manual.Section(r.t, "guides/lan.md", "Use a tagged VLAN"))), "kubectl apply -f -")
	r.startServing("iot", "iot")
	r.fetches("iot", "far", "far")
	r.remove("iot")
	r.deleteNAD("iot")
}

func (r *ciliumRig) bridgeSurvivesRestart() {
	r.exec("web", "sh", "-c", "nc -ll -p 7 -e cat </dev/null >/dev/null 2>&1 &")
	stream, err := r.cp.OpenStream(r.t.Context(), r.get("web").Status.PodIP+":7")
	succeeds(r.t, err)
	defer stream.Close()

	r.administer("rm -r /etc/netplan/60-vlan20.yaml /etc/systemd/network/*; ip link delete lan-pods; ip link delete vlan20\n" + netplanFile(""))
	if out := r.administer("set +e\n" + manual.Code(r.t, "guides/prepare-nodes.md", "bridge fdb show") + "true"); out != "" {
		r.t.Fatalf("the check before a bridge prints %q, want nothing", out)
	}
	recipe := nodeScript(manual.Between(r.t, "guides/prepare-nodes.md", "Create a bridge", "Check the result"), "netplan")
	r.administer(replaced(r.t, recipe, "dhcp4: true", strings.Join(r.nodeSettings(), "\n      ")))
	succeeds(r.t, stream.Flows())

	const warning = "Cilium does not detect bridges"
	r.configureCilium(replaceKubeProxy)
	r.prints("weft doctor --cluster", "… "+warning+" …")
	has(r.t, fmt.Sprint(r.vm.machine.RestartCilium(r.t.Context())), "unable to determine direct routing device")
	r.step("without the manual's values, Cilium does not start again")

	r.configureCilium(r.values)
	succeeds(r.t, r.vm.machine.RestartCilium(r.t.Context()))
	r.pipe(onManagementLAN(firstObject(manual.Section(r.t, "guides/lan.md", "Prepare a bridge"))), "kubectl apply -f -")
	r.startServing("bridged", "bridged")
	for _, service := range []string{"web", "host", "far"} {
		r.fetches("bridged", service, service)
	}
	// Only a running agent can serve a new node port, and the control plane's host has no kube-proxy.
	port := r.kubectl("expose", "pod", "web", "--name=echo", "--type=NodePort", "--port=7", "--output=jsonpath={.spec.ports[0].nodePort}")
	throughNodePort, err := r.cp.OpenStream(r.t.Context(), r.vm.machine.Address+":"+port)
	succeeds(r.t, err)
	defer throughNodePort.Close()
	succeeds(r.t, throughNodePort.Flows())
	succeeds(r.t, stream.Flows())
	if out := r.run("weft doctor --cluster"); strings.Contains(out, warning) {
		r.t.Errorf("doctor warns although Cilium has the manual's values:\n%s", out)
	}
	r.remove("bridged", "web", "host", "far")
}
