// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package e2e_test

import (
	"errors"
	"fmt"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/weftnet/weft/test/lab"
	"github.com/weftnet/weft/test/lab/image"
	"github.com/weftnet/weft/test/manual"
)

// TestIPAMEdits edits a NAD during rollouts on two nodes, and reads the addresses from the kernel.
func TestIPAMEdits(t *testing.T) {
	needs(t, twoNodes)
	r := &editRig{newIPAMRig(t)}
	r.follow(manual.Section(t, "guides/ipam.md", "Enable IPAM"))
	r.command("kubectl rollout status daemonset/weft-agent --namespace=" + agentNamespace)
	r.network(`"type":"host-local","subnet":"192.168.80.0/24"`)
	r.deployment("web", "edited", 2)

	const leased = `"type":"weft-ipam","order":"lowest",`
	for i, keys := range []string{
		leased + `"subnet":"192.168.80.0/24"`,
		leased + `"subnet":"192.168.80.0/24","network_name":"vlan10"`,
		leased + `"range":"192.168.80.2-192.168.80.40/24","network_name":"vlan10"`,
	} {
		r.editDuringRollout(i, keys)
	}
	r.fixedAddress()
	r.orphanedStatefulSet()
	r.kubectl("delete", "deployments,statefulsets,pods", "--all", "--cascade=foreground")
	r.waitForNoLeases()
}

type editRig struct{ *ipamRig }

func (r *editRig) network(ipam string) {
	r.nad("edited", `{"cniVersion":"1.0.0","type":"macvlan","master":"data","ipam":{`+ipam+`}}`)
}

// deployment starts a Deployment whose old pods all keep running until new ones are ready.
func (r *editRig) deployment(name, networks string, replicas int) {
	lab.Apply(r.t, fmt.Sprintf(`apiVersion: apps/v1
kind: Deployment
metadata: {name: %[1]s}
spec:
  replicas: %[3]d
  strategy: {rollingUpdate: {maxSurge: 1, maxUnavailable: 0}}
  selector: {matchLabels: {app: %[1]s}}
  template:
    metadata:
      labels: {app: %[1]s}
      annotations: {k8s.v1.cni.cncf.io/networks: %[2]q}
    spec:
      terminationGracePeriodSeconds: 1
      topologySpreadConstraints:
        - {maxSkew: 1, topologyKey: kubernetes.io/hostname, whenUnsatisfiable: ScheduleAnyway, labelSelector: {matchLabels: {app: %[1]s}}, matchLabelKeys: [pod-template-hash]}
      containers: [{name: main, image: %[4]s}]
`, name, networks, replicas, image.BusyboxName), "--namespace="+r.ns)
	r.command("kubectl rollout status deployment/" + name)
}

// editDuringRollout edits the NAD when a rollout has given an address to its first pod.
func (r *editRig) editDuringRollout(n int, ipam string) {
	// These outlive the rollout, so that a duplicate lasts.
	bystanders := []string{fmt.Sprintf("bystander-%d-a", n), fmt.Sprintf("bystander-%d-b", n)}
	for node, name := range bystanders {
		r.create(name, "edited", r.on(node))
	}
	r.running(bystanders...)
	before := r.users()

	r.kubectl("rollout", "restart", "deployment/web")
	r.wait("the rollout to start a pod", func() error {
		for _, u := range r.users() {
			if !slices.ContainsFunc(before, func(old addressUser) bool { return old.pod.UID == u.pod.UID }) {
				return nil
			}
		}
		return errors.New("no new pod has an address")
	})

	r.network(ipam)
	r.step("edited the NAD: %s", ipam)
	// With order lowest, these would get the addresses of the oldest pods.
	late := []string{fmt.Sprintf("late-%d-a", n), fmt.Sprintf("late-%d-b", n)}
	for node, name := range late {
		r.create(name, "edited", r.on(node))
	}
	r.wait("the rollout", func() error {
		r.checkDuplicates()
		if out := r.kubectl("rollout", "status", "deployment/web", "--watch=false"); !strings.Contains(out, "successfully rolled out") {
			return errors.New(out)
		}
		return nil
	})
	r.running(late...)

	users := r.checkDuplicates()
	if want := 4*(n+1) + 2; len(users) < want {
		r.t.Fatalf("read the addresses of %d pods, want at least %d", len(users), want)
	}
	r.step("no duplicate among %s", users)
	if conflicts := r.kubectl("get", "events", "--field-selector=reason=AddressConflict", "--output=name"); conflicts != "" {
		r.t.Errorf("want no AddressConflict event, got %s", conflicts)
	}
}

type addressUser struct {
	pod     *corev1.Pod
	address string
}

func (u addressUser) String() string { return u.pod.Name + "=" + u.address }

// users reads net1 of each pod that has a process, whether it is starting, running or terminating.
func (r *editRig) users() (all []addressUser) {
	pods, err := r.kube.CoreV1().Pods(r.ns).List(r.t.Context(), metav1.ListOptions{})
	if err != nil {
		r.t.Fatal(err)
	}
	for i := range pods.Items {
		for _, address := range r.addresses(&pods.Items[i]) {
			all = append(all, addressUser{&pods.Items[i], address})
		}
	}
	return all
}

func (r *editRig) addresses(pod *corev1.Pod) []string {
	for _, pid := range processes(string(pod.UID)) {
		out, err := exec.CommandContext(r.t.Context(), "nsenter", "--target", strconv.Itoa(pid), "--net", "ip", "-json", "address").Output()
		if err == nil { // the process may have ended
			return decodeLinks(r.t, string(out))["net1"].global()
		}
	}
	return nil
}

// checkDuplicates fails if two pods have one address, unless host-local gave it out on both nodes.
func (r *editRig) checkDuplicates() []addressUser {
	users := r.users()
	for i, a := range users {
		for _, b := range users[i+1:] {
			if a.address != b.address || a.pod.Spec.NodeName != b.pod.Spec.NodeName && r.fromHostLocal(a) && r.fromHostLocal(b) {
				continue
			}
			// The pods were read one after the other.
			if slices.Contains(r.addresses(a.pod), a.address) && slices.Contains(r.addresses(b.pod), b.address) {
				r.t.Fatalf("pods %s and %s both have %s", a.pod.Name, b.pod.Name, a.address)
			}
		}
	}
	return users
}

func (r *editRig) fromHostLocal(u addressUser) bool {
	nodes := r.cp.Nodes()
	node := nodes[slices.IndexFunc(nodes, func(n *lab.Node) bool { return n.Name == u.pod.Spec.NodeName })]
	ip, _, _ := strings.Cut(u.address, "/")
	_, err := node.Exec(r.t.Context(), "test", "-e", "/var/lib/cni/networks/edited/"+ip)
	return err == nil
}

func (r *editRig) fixedAddress() {
	const ip, networks = "192.168.80.200", `[{"name":"edited","ips":["192.168.80.200/24"]}]`
	r.deployment("fixed", networks, 1)
	r.create("stranger", networks)
	r.event("stranger", "address is in use", ip)
	r.kubectl("cordon", r.kubectl("get", "pods", "--selector=app=fixed", "--output=jsonpath={.items[0].spec.nodeName}"))
	r.remove("stranger")
	r.kubectl("rollout", "restart", "deployment/fixed")
	r.command("kubectl rollout status deployment/fixed")
	for _, node := range r.cp.Nodes() {
		r.kubectl("uncordon", node.Name)
	}
	r.step("a Deployment with an address outside the ranges rolls out to another node, and no other pod gets it")
}

func (r *editRig) orphanedStatefulSet() {
	const sticky = `{"cniVersion":"1.0.0","type":"macvlan","master":"data","ipam":{"type":"weft-ipam","sticky":true,"range":"192.168.%d.0/24"}}`
	r.nad("data", fmt.Sprintf(sticky, 81))
	r.nad("backup", fmt.Sprintf(sticky, 82))

	apply := func(networks string) {
		lab.Apply(r.t, fmt.Sprintf(`apiVersion: apps/v1
kind: StatefulSet
metadata: {name: db}
spec:
  selector: {matchLabels: {app: db}}
  template:
    metadata:
      labels: {app: db}
      annotations: {k8s.v1.cni.cncf.io/networks: %q}
    spec:
      terminationGracePeriodSeconds: 1
      containers: [{name: main, image: %s}]
`, networks, image.BusyboxName), "--namespace="+r.ns)
		r.command("kubectl rollout status statefulset/db")
	}

	apply("data")
	want := r.links(r.get("db-0"))["net1"].global()

	apply("backup,data")
	if got := r.links(r.get("db-0"))["net2"].global(); !slices.Equal(got, want) {
		r.t.Errorf("after a network was added, the pod has %s on data; want %s", got, want)
	}

	r.kubectl("delete", "statefulset/db", "--cascade=orphan")
	apply("backup,data")
	set := r.kubectl("get", "statefulset/db", "--output=jsonpath={.metadata.uid}")
	r.wait("the new StatefulSet to own both claims", func() error {
		if owners := r.kubectl("get", "ipamclaims", "--output=jsonpath={.items[*].metadata.ownerReferences[*].uid}"); owners != set+" "+set {
			return fmt.Errorf("owners %q, want %s", owners, set)
		}
		return nil
	})
	r.step("sticky addresses follow their network, and their claims a recreated StatefulSet")
}
