// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package vmi_test

import (
	"errors"
	"fmt"
	"maps"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/weftnet/weft/internal/ipam/lease"
	"github.com/weftnet/weft/test/lab"
)

const redMAC = "02:00:00:00:60:01"

// migrating is a VM on two networks of one segment, each with a single address per family. red has a
// sticky address and a macAddress. blue has neither, and its port drops frames from other MACs than the pod's.
const migrating = `
apiVersion: k8s.cni.cncf.io/v1
kind: NetworkAttachmentDefinition
metadata: {name: red}
spec:
  config: |
    {"cniVersion": "1.0.0", "type": "bridge", "bridge": "br1", "ipam": {"type": "weft-ipam", "probe": true, "sticky": true,
      "ipRanges": [{"range": "192.0.2.10-192.0.2.10/24"}, {"range": "2001:db8::10-2001:db8::10/64"}]}}
---
apiVersion: k8s.cni.cncf.io/v1
kind: NetworkAttachmentDefinition
metadata: {name: blue}
spec:
  config: |
    {"cniVersion": "1.0.0", "type": "bridge", "bridge": "br1", "macspoofchk": true, "ipam": {"type": "weft-ipam", "probe": true,
      "ipRanges": [{"range": "192.0.2.11-192.0.2.11/24"}, {"range": "2001:db8::11-2001:db8::11/64"}]}}
---
apiVersion: kubevirt.io/v1
kind: VirtualMachine
metadata: {name: ` + name + `}
spec:
  runStrategy: Always
  template:
    spec:
      domain:
        memory: {guest: 128Mi}
        devices:
          interfaces: [{name: red, bridge: {}, macAddress: "` + redMAC + `"}, {name: blue, bridge: {}}]
      networks: [{name: red, multus: {networkName: red}}, {name: blue, multus: {networkName: blue}}]
`

// bridgedNodes are two nodes whose bridges br1 are on one segment.
type bridgedNodes struct {
	machine *lab.BareMachine
	nodes   []*lab.NestedNode
}

// migrationRig is a running VM and two nodes.
type migrationRig struct {
	*cluster
	bridgedNodes
	launcher  *sandbox
	red, blue *nic
}

// keepsConnections holds TCP connections to a VM with the bridge binding open while the VM changes.
//
// Real: the API server, virt-api, virt-controller, two Weft agents, the bridge plugin, Linux, and
// KubeVirt's code that rearranges the launcher's links and answers DHCP.
//
// Imitated: the nodes are namespaces in one lab VM, because the binding needs dummy links. The test acts
// as scheduler and container runtime, and writes virt-handler's part of the VMI's status. Each guest
// interface is a network namespace, which migrates by being connected to the target's tap.
func keepsConnections(t *testing.T, nodes bridgedNodes) {
	t.Helper()
	r := &migrationRig{cluster: newCluster(t), bridgedNodes: nodes}
	lab.Apply(t, migrating+"---"+vmPolicy, "--namespace="+r.ns)
	r.startVM(r.nodes[0])
	r.flows("after the start", r.red, r.blue)
	assert.Equal(t, redMAC, r.red.mac, "the guest's MAC on red")
	blueMAC := r.blue.mac
	r.wantFiltered("after the start", r.red)
	r.failMigration()
	r.migrate()
	r.wantFiltered("after the migration", r.red)
	r.wantOtherMACsDropped(r.blue)
	r.unplug()
	r.plugAgain()
	assert.Equal(t, blueMAC, r.blue.mac, "the guest's MAC on blue after a hot-plug")
	r.wantFiltered("after a hot-plug", r.blue)
	r.restart()
	assert.Equal(t, blueMAC, r.blue.mac, "the guest's MAC on blue after a restart")
}

// migratesAfterUpgrade starts a VM under the previous release, and migrates it to a node with this one. The guest may
// have another MAC than its new pod, so blue lacks macspoofchk.
func migratesAfterUpgrade(t *testing.T, nodes bridgedNodes) {
	t.Helper()
	previous, err := nodes.machine.StartPreviousNode(t.Context(), bridgedConfig)
	check(t, err)
	addBridge(t, previous)
	r := &migrationRig{cluster: newCluster(t), bridgedNodes: nodes}
	other := strings.NewReplacer(`"macspoofchk": true, `, "", "192.0.2.1", "192.0.2.2", "::1", "::2", ":60:01", ":60:02") // the earlier guest still runs
	lab.Apply(t, other.Replace(migrating), "--namespace="+r.ns)
	r.startVM(previous)
	r.flows("under the previous release", r.red, r.blue)

	target := r.startTarget("upgrade")
	r.step("on blue, the guest has %s and the target pod %s", r.blue.mac, r.links(target)[podLink("blue")].MAC)
	r.finishMigration("upgrade", target, r.red, r.blue)

	r.stopGuest()
}

// wantOtherMACsDropped checks that macspoofchk is in force: the guest gets no answer while it uses another MAC.
func (r *migrationRig) wantOtherMACsDropped(n *nic) {
	r.t.Helper()
	ask := "arping -q -f -c 3 -I eth0 " + lab.DataAddress
	r.script(n.guest, "ip link set eth0 address 02:00:00:00:60:99; if "+ask+"; then echo the port passes another MAC >&2; exit 1; fi")
	r.script(n.guest, "ip link set eth0 address "+n.mac+"; "+ask)
}

const bridgedConfig = "ipam: {enabled: true}\npolicy: {enabled: true}"

func startBridgedNodes(t *testing.T, kubeVirt *lab.KubeVirt) bridgedNodes {
	t.Helper()
	nft, err := exec.LookPath("nft") // for macspoofchk
	check(t, err)
	machine, err := lab.Cluster(t).StartMixedBareMachine(t.Context(), []string{"nft_ct", "nf_conntrack_bridge", "nft_meta_bridge"},
		kubeVirt.Programs.Path("binding"), kubeVirt.Programs.Path("virt-chroot"), nft)
	check(t, err)
	_, err = machine.Script(t.Context(), `
		echo qemu:x:107:107::/:/bin/false >>/etc/passwd
		ln -sf /proc/self/fd/0 /dev/stdin # nft reads that
		ln -s /lab/bin/nft /usr/bin/nft # a hot-plug searches only the standard directories`)
	check(t, err)
	b := bridgedNodes{machine: machine}
	for range 2 {
		n, err := machine.StartNode(t.Context(), bridgedConfig)
		check(t, err)
		addBridge(t, n)
		b.nodes = append(b.nodes, n)
	}
	return b
}

func addBridge(t *testing.T, n *lab.NestedNode) {
	t.Helper()
	_, err := n.Script(t.Context(), "ip link add br1 up type bridge; ip link set data master br1")
	check(t, err)
}

// startLauncher runs the VM's next pod on a node, and lets KubeVirt take over its links.
func (r *migrationRig) startLauncher(node *lab.NestedNode) {
	r.t.Helper()
	r.launcher = r.launch(node)
	r.setPhase(r.launcher.Pod, corev1.PodRunning)
	r.runVMI()
	r.script(node.Namespaces, r.binding("start", r.launcher.PID))
}

func (r *migrationRig) startVM(node *lab.NestedNode) {
	r.t.Helper()
	r.startLauncher(node)
	r.red, r.blue = r.plug(r.launcher, "red"), r.plug(r.launcher, "blue")
	r.setSources(0, "domain, multus-status")
	r.setSources(1, "domain, multus-status")
}

// setSources writes the infoSource of an interface, from which KubeVirt learns whether the guest has it.
func (r *migrationRig) setSources(index int, sources string) {
	r.t.Helper()
	r.patch(r.handler, vmis, fmt.Sprintf(`[{"op":"add","path":"/status/interfaces/%d/infoSource","value":%q}]`, index, sources))
}

// startTarget starts a migration, and checks that its target has the VM's addresses but is silent.
func (r *migrationRig) startTarget(migration string) *sandbox {
	r.t.Helper()
	lab.Apply(r.t, "apiVersion: kubevirt.io/v1\nkind: VirtualMachineInstanceMigration\nmetadata: {name: "+migration+"}\nspec: {vmiName: "+name+"}", "--namespace="+r.ns)
	target := r.launch(r.nodes[1])
	check(r.t, r.machine.ForgetNeighbours(r.t.Context()))
	r.flows("beside the target pod", r.red, r.blue)
	r.script(target.node.Namespaces, fmt.Sprintf("ip address replace 2001:db8::1/64 dev br1 nodad; ping -c1 -W2 %s & ping -c1 -W2 %s & wait", r.red.ips[1], r.blue.ips[1]))
	links := r.links(target)
	for _, n := range []*nic{r.red, r.blue} {
		l := links[podLink(n.network)]
		if !slices.Equal(l.global(), n.ips) {
			r.t.Errorf("the target has %s on %s, want %s", l.global(), n.network, n.ips)
		}
		if l.Stats.TX.Packets > 0 || l.Stats.RX.Packets == 0 {
			r.t.Errorf("the target sent %d and received %d packets on %s, want it to only receive", l.Stats.TX.Packets, l.Stats.RX.Packets, n.network)
		}
	}
	return target
}

func (r *migrationRig) failMigration() {
	r.t.Helper()
	r.end(r.startTarget("failing"), corev1.PodFailed)
	r.await(migrations, "failing", "status.phase", "Failed")
	r.flows("after a failed migration", r.red, r.blue)
	r.wantTaken("red", "blue")
}

func (r *migrationRig) migrate() {
	r.t.Helper()
	r.finishMigration("drain", r.startTarget("drain"), r.red, r.blue)
	r.wantLease(r.red) // KubeVirt's server answers only the MAC in the spec or of the target's link
	r.wantLease(r.blue)
	r.wantTaken("red", "blue")
}

// finishMigration moves the guest's interfaces to the target pod, and ends the source.
func (r *migrationRig) finishMigration(migration string, target *sandbox, nics ...*nic) {
	r.t.Helper()
	source := r.launcher
	r.setPhase(target.Pod, corev1.PodRunning)
	r.await(vmis, name, "status.migrationState.targetPod", target.Pod.Name)
	r.script(target.node.Namespaces, r.binding("target", target.PID))
	check(r.t, r.machine.ForgetNeighbours(r.t.Context()))
	r.flows("after KubeVirt has taken over the target's links", nics...)

	for _, n := range nics {
		r.disconnect(n)
		r.connect(n, target)
		r.script(n.guest, "arping -q -U -c 3 -I eth0 "+n.ips[0]) // QEMU announces the guest too
	}
	r.patch(r.handler, vmis, fmt.Sprintf(`{"metadata":{"labels":{"kubevirt.io/nodeName":%[1]q}},"status":{"nodeName":%[1]q,
		"migrationState":{"targetNodeAddress":%[1]q,"startTimestamp":%[2]q,"targetNodeDomainReadyTimestamp":%[2]q,"endTimestamp":%[2]q,"completed":true}}}`,
		target.node.Name, time.Now().Format(time.RFC3339)))
	r.await(migrations, migration, "status.phase", "Succeeded")
	r.end(source, corev1.PodSucceeded)
	r.launcher = target
	r.flows("after the migration", nics...)
}

// newOther creates a plain pod on the first node, without attaching it.
func (r *migrationRig) newOther(network string) *sandbox {
	r.t.Helper()
	pod, err := r.pods.Create(r.t.Context(), &corev1.Pod{
		GenerateName: "other-", Annotations: map[string]string{"k8s.v1.cni.cncf.io/networks": network},
		Spec: corev1.PodSpec{NodeName: r.nodes[0].Name, Containers: []corev1.Container{{Name: "main", Image: "none"}}},
	}, metav1.CreateOptions{})
	check(r.t, err)
	return r.newSandbox(r.nodes[0], pod)
}

// addOther attaches a plain pod to a network, ends the pod, and returns the error of its ADD.
func (r *migrationRig) addOther(network string) error {
	r.t.Helper()
	other := r.newOther(network)
	defer r.end(other, corev1.PodSucceeded)
	return other.node.Add(r.t.Context(), other.Sandbox)
}

// wantTaken checks that no other pod gets the VM's address on the networks.
func (r *migrationRig) wantTaken(networks ...string) {
	r.t.Helper()
	for _, network := range networks {
		if err := r.addOther(network); err == nil || !strings.Contains(err.Error(), lease.ErrFull.Error()) {
			r.t.Fatalf("the ADD of another pod on %s returned %v, want a full range", network, err)
		}
	}
}

// unplug removes blue. virt-controller tells Weft at once, while the guest still has the interface.
func (r *migrationRig) unplug() {
	r.t.Helper()
	r.patch(r.admin, vms, `[{"op":"add","path":"/spec/template/spec/domain/devices/interfaces/1/state","value":"absent"}]`)
	r.finishUnplug(r.blue)
	r.wait("blue's address to be free", func() error { return r.addOther("blue") })
	r.flows("after the other interface was unplugged", r.red)
}

// finishUnplug waits until Weft has detached the VM's second interface, and takes it from the guest.
func (r *migrationRig) finishUnplug(n *nic) {
	r.t.Helper()
	hash := linkHash(n.network)
	r.wait(n.network+" to leave network-status", func() error {
		if status := r.networkStatus(r.launcher); strings.Contains(status, hash) {
			return errors.New(status)
		}
		return nil
	})
	if _, ok := r.links(r.launcher)[hash+"-nic"]; ok {
		r.t.Fatalf("the pod still has the link %s-nic, want it removed", hash)
	}
	r.disconnect(n)
	n.stream.Close()
	r.setSources(1, "")
	r.script(r.launcher.node.Namespaces, r.binding("update", r.launcher.PID))
	if left := strings.Join(slices.Collect(maps.Keys(r.links(r.launcher))), " "); strings.Contains(left, hash) {
		r.t.Errorf("the pod has the links %s, want none with %s", left, hash)
	}
	r.patch(r.handler, vmis, `[{"op":"remove","path":"/status/interfaces/1"}]`)
}

func (r *migrationRig) plugAgain() {
	r.t.Helper()
	// The first operation succeeds once virt-controller has removed the old blue.
	r.patch(r.admin, vms, `[{"op":"test","path":"/spec/template/spec/networks","value":[{"name":"red","multus":{"networkName":"red"}}]},
		{"op":"add","path":"/spec/template/spec/networks/-","value":{"name":"blue","multus":{"networkName":"blue"}}},
		{"op":"add","path":"/spec/template/spec/domain/devices/interfaces/-","value":{"name":"blue","bridge":{}}}]`)
	r.blue = r.finishHotPlug("blue")
	r.flows("after the interface was plugged again", r.red, r.blue)
}

// finishHotPlug waits until Weft has attached the VM's second interface, and gives it to the guest.
func (r *migrationRig) finishHotPlug(network string) *nic {
	r.t.Helper()
	r.patch(r.handler, vmis, `[{"op":"test","path":"/status/interfaces/1/infoSource","value":"multus-status"}]`)
	r.script(r.launcher.node.Namespaces, r.binding("update", r.launcher.PID))
	n := r.plug(r.launcher, network)
	r.setSources(1, "domain, multus-status")
	return n
}

// stopGuest disconnects the guest, and ends its pod.
func (r *migrationRig) stopGuest() {
	r.t.Helper()
	for _, n := range []*nic{r.red, r.blue} {
		n.stream.Close()
		r.disconnect(n)
	}
	r.end(r.launcher, corev1.PodSucceeded)
}

// restart stops the VM and starts it on the other node. Only the sticky address stays leased meanwhile.
func (r *migrationRig) restart() {
	r.t.Helper()
	r.patch(r.admin, vms, `{"spec":{"runStrategy":"Halted"}}`)
	r.stopGuest()
	check(r.t, r.pods.DeleteCollection(r.t.Context(), *metav1.NewDeleteOptions(0), metav1.ListOptions{}))
	r.await(vms, name, "status.printableStatus", "Stopped")
	r.wantTaken("red")
	owner := kubectl(r.t, "", "get", "ipamclaims", "--namespace="+r.ns, "--output=jsonpath={.items[*].metadata.ownerReferences[*].uid}")
	if want := string(r.get(vms, name).GetUID()); owner != want {
		r.t.Errorf("the IPAMClaims have the owners %q, want one claim of the VirtualMachine %s", owner, want)
	}
	r.wait("blue's address to be free", func() error { return r.addOther("blue") })
	r.patch(r.admin, vms, `{"spec":{"runStrategy":"Always"}}`)
	r.startVM(r.nodes[0])
	r.flows("after a restart", r.red, r.blue)
}
