// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package e2e_test

import (
	"regexp"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	"sigs.k8s.io/yaml"

	"github.com/weftnet/weft/test/lab/image"
	"github.com/weftnet/weft/test/manual"
)

// The guides that no other scenario follows work as written, one after another on one cluster.
func TestGuides(t *testing.T) {
	needs(t, twoNodes)
	r := newManualRig(t, "eth1")
	r.run(manual.Command(t, "install.md", "helm install"))
	r.run(manual.Command(t, "guides/ipam.md", "helm upgrade"))
	r.podNetworksGuide()
	r.lostInterfacesGuide()
	r.run("kubectl delete pod web --now")
	r.policyGuide()
	r.primaryNetworkGuide()
	r.dhcpGuide()
	r.newNodesGuide()
	r.debugLogging()
}

func (r *manualRig) debugLogging() {
	r.paste(manual.Section(r.t, "operations/running.md", "Debug logging"))
	r.run("kubectl -n kube-system rollout status daemonset/weft-agent")
	r.create("logged", "misspelt")
	r.kubeletEvent("logged", "misspelt")
	has(r.t, r.run("kubectl -n kube-system logs -l app.kubernetes.io/component=agent --tail=-1"), "DEBUG")
	has(r.t, r.shell("cat /var/log/weft-cni.log"), "misspelt")
	r.remove("logged")
}

// labImages replaces the images that the lab cannot pull.
func labImages(text string) string {
	return regexp.MustCompile(`(image[=:] ?)(nginx|registry.k8s.io/pause:[0-9.]+)`).ReplaceAllString(text, "${1}"+image.BusyboxName)
}

// pipe runs a command with text as its input.
func (r *manualRig) pipe(text, command string) {
	r.t.Helper()
	r.run(command + " <<'END'\n" + text + "\nEND")
}

func (r *manualRig) applyExample(file string) {
	r.t.Helper()
	r.pipe(labImages(r.run("cat examples/"+file)), "kubectl apply -f -")
}

func (r *manualRig) podNetworksGuide() {
	r.paste(manual.Section(r.t, "guides/pod-networks.md", "Define a network"))
	r.paste(manual.Section(r.t, "guides/pod-networks.md", "Request networks"))
	r.address(r.running("web"), "net1", "10.12.0.")
	r.run(manual.Code(r.t, "guides/lost-interfaces.md", "helm upgrade")) // turns hot-plug on
	r.paste(manual.Section(r.t, "guides/pod-networks.md", "Hotplug networks into a running pod"))
	r.prints("kubectl exec web -- ip -4 address show data1", "inet 10.12.0.…/24 …")
}

// lostInterfacesGuide gives the NAD a master that can be deleted, which the lab's links cannot.
func (r *manualRig) lostInterfacesGuide() {
	r.createMaster()
	r.nad("lost", `{"cniVersion":"1.0.0","type":"macvlan","master":"lost0","ipam":{"type":"weft-ipam","range":"10.14.0.0/24"}}`)
	r.create("lost", "lost")
	address := r.address(r.running("lost"), "net1", "10.14.0.")
	r.deleteMaster()
	r.prints(manual.Code(r.t, "guides/lost-interfaces.md", "kubectl get events"), "… InterfaceLost pod/lost …")
	r.createMaster()
	r.prints("kubectl exec lost -- ip -4 address show net1", "inet "+address+"/24 …")
	r.remove("lost")
	r.deleteMaster()
}

func (r *manualRig) policyGuide() {
	r.run(manual.Code(r.t, "guides/policy.md", "helm upgrade"))
	r.applyExample("policy/pods.yaml")
	r.pipe(manual.Code(r.t, "guides/policy.md", "policy-for: backend"), "kubectl apply -f -")
	r.running("web", "guest")
	db := r.address(r.running("db"), "net1", "10.13.0.")
	r.run("kubectl exec db -- sh -c 'echo rows >/tmp/index.html; httpd -p 5432 -h /tmp'")
	fetch := " -- timeout 2 wget -qO- http://" + db + ":5432/"
	r.prints("kubectl exec web"+fetch, "rows")
	if out, err := r.attempt("kubectl exec guest" + fetch); err == nil {
		r.t.Errorf("guest reached db: %s", out)
	}
	command, output, _ := strings.Cut(strings.TrimPrefix(manual.Code(r.t, "guides/policy.md", "$ weft explain"), "$ "), "\n")
	output = strings.NewReplacer("default/", "…/", " ->", " … ->", " on ", " … on ").Replace(output) // a cluster's pods have addresses
	r.prints(command, output)
	r.prints(strings.Replace(command, " -f examples/policy", "", 1), output)
	r.run("kubectl delete --now -f examples/policy/pods.yaml")
}

func (r *manualRig) primaryNetworkGuide() {
	r.run(manual.Code(r.t, "guides/primary-network.md", "clusterRoutes"))
	r.applyExample("default-route/pods.yaml")
	out := r.paste(manual.Section(r.t, "guides/primary-network.md", "Change the default route safely"), `"lan"`, `"uplink"`, "192.168.1.1", "10.31.0.1")
	has(r.t, out, "default via 10.31.0.1 dev net1")
	r.run("kubectl delete pod via-router --now")
	r.running("ipv4")
	r.prints("kubectl exec ipv4 -- ip route", "default via 10.31.0.1 dev net1 …\n10.244.0.0/16 via … dev eth0 …\n169.254.20.10 via … dev eth0 …")
	has(r.t, r.inNetwork(r.get("ipv4"), "ip", "rule"), "fwmark 0x10000000/0x10000000 lookup 9479")
	r.prints("kubectl exec ipv4 -- nslookup -type=a kubernetes.default.svc.cluster.local", "Address: 10.96.0.1")
	r.run("kubectl delete --now -f examples/default-route/pods.yaml")
}

func (r *manualRig) dhcpGuide() {
	r.run(manual.Command(r.t, "guides/dhcp.md", "helm upgrade"))
	r.dnsmasqOn("eth1")
	r.nad("dhcp", manual.Code(r.t, "guides/dhcp.md", `"priority"`))
	r.create("client", "dhcp")
	r.address(r.running("client"), "net1", "10.57.0.")
	r.remove("client")
}

func (r *manualRig) newNodesGuide() {
	r.run(manual.Code(r.t, "guides/new-nodes.md", "helm upgrade"))
	var kubelet struct{ RegisterWithTaints []corev1.Taint }
	if err := yaml.UnmarshalStrict([]byte(manual.Code(r.t, "guides/new-nodes.md", "registerWithTaints")), &kubelet); err != nil || len(kubelet.RegisterWithTaints) == 0 {
		r.t.Fatal("read the taint: ", err)
	}
	node, err := r.cp.StartNode(r.t.Context(), kubelet.RegisterWithTaints...)
	if err != nil {
		r.t.Fatal(err)
	}
	defer func() {
		if err := node.Remove(r.ctx()); err != nil {
			r.t.Error(err)
		}
	}()
	r.prints("kubectl get node "+node.Name+" -o jsonpath='taints: [{.spec.taints}]'", "taints: []")
	r.prints(manual.Code(r.t, "guides/new-nodes.md", "kubectl get events"), "No resources found")
}
