// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package api_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	resourceapi "k8s.io/api/resource/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/yaml"

	"github.com/weftnet/weft/internal/cni/plan"
	"github.com/weftnet/weft/internal/cni/protocol"
	"github.com/weftnet/weft/internal/eventually"
	"github.com/weftnet/weft/internal/host/kernel"
	"github.com/weftnet/weft/test/lab"
	"github.com/weftnet/weft/test/manual"
)

const gpuDriver = "gpu.nvidia.com"

func repoFile(t *testing.T, name string) string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join("../../..", name))
	noError(t, err)
	return string(text)
}

// railsExample returns the node's part of the example's configuration, which the operator would copy, and the
// other objects.
func railsExample(t *testing.T) (config, objects string) {
	t.Helper()
	first, objects, _ := strings.Cut(repoFile(t, "examples/cluster/gpu-rails.yaml"), "\n---\n")
	var cluster struct {
		Spec struct{ Spec json.RawMessage }
	}
	noError(t, yaml.Unmarshal([]byte(first), &cluster))
	return string(cluster.Spec.Spec), objects
}

// applyUntilEnd applies objects, some of which have no namespace, and deletes them when the test ends.
func (n *draNode) applyUntilEnd(namespace, objects string) {
	n.t.Helper()
	lab.Apply(n.t, objects, "--namespace="+namespace)
	n.atEnd("the objects", func(ctx context.Context) error {
		_, err := lab.Cluster(n.t).Kubectl(ctx, objects, "delete", "--namespace="+namespace, "--filename=-", "--ignore-not-found", "--wait=false")
		return err
	})
}

// addGPUs stands in for a GPU driver. It lists the GPUs in the opposite order of their rails.
func (n *draNode) addGPUs(namespace string) {
	n.t.Helper()
	var devices []string
	for i := range railCount {
		devices = append(devices, fmt.Sprintf("{name: gpu-%d, attributes: {resource.kubernetes.io/pcieRoot: {string: %q}}}", i, rootOf(railCount-1-i)))
	}
	n.applyUntilEnd(namespace, fmt.Sprintf(`
apiVersion: resource.k8s.io/v1
kind: ResourceSlice
metadata: {name: %[1]s-gpus}
spec: {driver: %[2]s, nodeName: %[1]s, pool: {name: %[1]s, generation: 1, resourceSliceCount: 1}, devices: [%[3]s]}
---
apiVersion: resource.k8s.io/v1
kind: DeviceClass
metadata: {name: %[2]s}
spec: {selectors: [{cel: {expression: 'device.driver == "%[2]s"'}}]}
`, n.name, gpuDriver, strings.Join(devices, ", ")))
}

// wantPairs prepares the claim. Each GPU must have its own rail on its root, and containers must get the RDMA
// nodes of exactly the rails.
func (n *draNode) wantPairs(claim *resourceapi.ResourceClaim, nics []gpuNIC) {
	n.t.Helper()
	given := n.allocated(claim)
	var links, gpus []string
	for pair := range railCount {
		nic, gpu := given[fmt.Sprint("nic", pair)], given[fmt.Sprint("gpu", pair)]
		link := *nic.Attributes["kernelIfName"].StringValue
		wired := nics[slices.IndexFunc(nics, func(nic gpuNIC) bool { return nic.name == link })]
		if root := *gpu.Attributes["resource.kubernetes.io/pcieRoot"].StringValue; root != wired.root {
			n.t.Errorf("%s on %s is paired with %s on %s", gpu.Name, root, link, wired.root)
		}
		if !strings.HasPrefix(link, "rail") || slices.Contains(links, link) || slices.Contains(gpus, gpu.Name) {
			n.t.Errorf("got %s and %s after %v and %v, want a new rail and a new GPU", link, gpu.Name, links, gpus)
		}
		links = append(links, link)
		gpus = append(gpus, gpu.Name)
	}
	eventually.NoError(n.t, "the claim to be prepared", func() error { return n.prepare(claim) })
	spec, err := os.ReadFile(filepath.Join(n.kubelet.Dir(), "weft-"+string(claim.UID)+".json"))
	noError(n.t, err)
	for i, nic := range nics {
		if got := strings.Contains(string(spec), fmt.Sprintf(`/uverbs%d"`, i)); got != strings.HasPrefix(nic.name, "rail") {
			n.t.Errorf("the CDI spec has the node of %s: %t\n%s", nic.name, got, spec)
		}
	}
}

// handOver asks the agent for the pod's links, as weft-cni does during ADD.
func (n *draNode) handOver(claim *resourceapi.ResourceClaim, pod *kernel.Netns) {
	n.t.Helper()
	client, err := protocol.Dial(n.t.Context(), filepath.Join(n.kubelet.Dir(), "run", "agent.sock"))
	noError(n.t, err)
	defer client.Close()
	owner := claim.Status.ReservedFor[0]
	noError(n.t, client.Handover(n.t.Context(), protocol.HandoverRequest{
		Conf:         []byte(`{"cniVersion":"1.0.0","name":"pods","type":"weft-cni","delegates":[{"name":"pods","type":"ptp"}]}`),
		Sandbox:      plan.Sandbox{ContainerID: "sandbox", Netns: pod.Path(), IfName: "eth0"},
		PodNamespace: claim.Namespace,
		PodName:      owner.Name,
		PodUID:       string(owner.UID),
	}))
}

// wantEcho sends a packet from an address of the pod. It must arrive by the link, and its answer must return.
func wantEcho(t *testing.T, pod, fabric *kernel.Netns, from netip.Addr, link string, to netip.AddrPort) {
	t.Helper()
	server, err := fabric.ListenUDP(t.Context(), link, to)
	noError(t, err)
	defer server.Close()
	client, err := pod.ListenUDP(t.Context(), "", netip.AddrPortFrom(from, 0))
	noError(t, err)
	defer client.Close()
	pass := func(sender, receiver *net.UDPConn) error {
		if _, err := sender.WriteTo([]byte{0}, receiver.LocalAddr()); err != nil {
			return err
		}
		noError(t, receiver.SetReadDeadline(time.Now().Add(200*time.Millisecond)))
		_, _, err := receiver.ReadFrom(make([]byte, 1))
		return err
	}
	eventually.NoError(t, fmt.Sprintf("a packet from %s on %s", from, link), func() error { return pass(client, server) })
	eventually.NoError(t, fmt.Sprintf("an answer to %s", from), func() error { return pass(server, client) })
}

// examples/cluster/gpu-rails.yaml is scheduled as written, and each of its rails carries its own packets.
func TestDRAEightRails(t *testing.T) {
	kube := draCluster(t)
	ns := lab.Namespace(t)
	fabric, pod := newNetns(t), newNetns(t)
	lab.Apply(t, shipped(t, "ipam/crd-addressleases.yaml", "ipam/rbac.yaml", "ipam/policy.yaml"), "--server-side", "--force-conflicts")
	n := newNode(t, kube, "rails-node")
	n.atEnd("the IPAM roles", func(ctx context.Context) error {
		_, err := lab.Cluster(t).Kubectl(ctx, shipped(t, "ipam/rbac.yaml"), "delete", "--filename=-")
		return err
	})
	nics := gpuNICs("Ethernet")
	n.kernel = wire(t, sysfsKernel{memory{n.host}, imitateSysfs(t, nics)}, nics, fabric)
	n.ipam = true
	n.start()
	config, objects := railsExample(t)
	n.configure(config)
	n.addGPUs(ns)
	n.applyUntilEnd(ns, objects)
	claim, _ := bound(t, kube, ns, "trainer")
	n.wantPairs(claim, nics)
	n.handOver(claim, pod)

	remote := netip.MustParseAddrPort("172.20.200.1:9") // behind all gateways
	runIP(t, fabric, "address add "+remote.Addr().String()+" dev lo")
	runIP(t, fabric, "link set lo up")
	for rail := range railCount {
		link := fmt.Sprint("rail", rail)
		runIP(t, fabric, fmt.Sprintf("address add 172.20.%d.1/24 dev %s", rail, link))
		if got, want := runIP(t, pod, "route show dev "+link), fmt.Sprintf("172.20.0.0/16 via 172.20.%d.1", rail); !strings.Contains(got, want) {
			t.Errorf("%s has the routes\n%swant %s", link, got, want)
		}
		address := regexp.MustCompile(`inet ([0-9.]+)`).FindStringSubmatch(runIP(t, pod, "address show dev "+link))
		if address == nil {
			t.Fatalf("%s has no address", link)
		}
		wantEcho(t, pod, fabric, netip.MustParseAddr(address[1]), link, remote)
	}
	n.unprepare(claim)
	n.awaitLeases()
}

// The example works with the changes that the guide describes for InfiniBand, also after it had to wait for a
// partly used node.
func TestDRAEightInfiniBandRails(t *testing.T) {
	kube := draCluster(t)
	ns := lab.Namespace(t)
	n := newNode(t, kube, "infiniband-node")
	nics := gpuNICs("InfiniBand")
	n.kernel = sysfsKernel{memory{n.host}, imitateSysfs(t, nics)}
	n.start()
	configuration := manual.Section(t, "guides/rdma.md", "InfiniBand").Blocks[0].Text
	classSelector := manual.Code(t, "guides/rdma.md", `linkLayer == "InfiniBand"`)
	requestSelector := manual.Code(t, "guides/rdma.md", "?rdmaName")
	// indented makes a block as deep as the example's.
	indented := func(block string, depth int) string {
		return regexp.MustCompile(`(?m)^`).ReplaceAllString(strings.TrimSpace(block), strings.Repeat(" ", depth))
	}
	config, err := yaml.YAMLToJSON([]byte(configuration))
	noError(t, err)
	n.configure(string(config))
	n.addGPUs(ns)

	_, objects := railsExample(t)
	for _, edit := range []struct{ pattern, with string }{
		{`---\napiVersion: k8s.cni.cncf.io/v1\n(\S.*\n| .*\n){6}`, ""},
		{` +config:\n( +- .*\n)+`, ""},
		{` +expression: >\n( +device.*\n)+`, indented(classSelector, 8) + "\n"},
	} {
		edited := regexp.MustCompile(edit.pattern).ReplaceAllLiteralString(objects, edit.with)
		if edited == objects {
			t.Fatalf("the example has nothing that matches %s", edit.pattern)
		}
		objects = edited
	}
	byName := indented(requestSelector, 12)
	for i, nic := range nics {
		byLink := regexp.MustCompile(` +selectors: \[.*"` + nic.name + `".*`)
		objects = byLink.ReplaceAllLiteralString(objects, strings.Replace(byName, "mlx5_0", fmt.Sprint("mlx5_", i), 1))
	}

	// Without the NICs, the scheduler would reject the node without a search.
	eventually.NoError(t, "the NICs to be published", func() error {
		if !slices.ContainsFunc(n.slices(), func(s resourceapi.ResourceSlice) bool { return len(s.Spec.Devices) == len(nics) }) {
			return errors.New("no slice has all of them")
		}
		return nil
	})
	lab.Apply(t, fmt.Sprintf(sharingPod, "tenant", "requests: [{name: gpu, exactly: {deviceClassName: "+gpuDriver+"}}]"), "--namespace="+ns)
	bound(t, kube, ns, "tenant")
	n.applyUntilEnd(ns, objects)
	n.wantRejected(ns, "trainer")

	// Removing the constraints, as for GB200, gives the scheduler the most combinations to try.
	unconstrained := regexp.MustCompile(` +constraints:\n( +- .*\n)+`).ReplaceAllString(objects, "")
	n.applyUntilEnd(ns, strings.NewReplacer("gpu-rails", "unconstrained", "trainer", "unconstrained").Replace(unconstrained))
	n.wantRejected(ns, "unconstrained")
	for _, pod := range []string{"unconstrained", "tenant"} {
		noError(t, kube.CoreV1().Pods(ns).Delete(t.Context(), pod, *metav1.NewDeleteOptions(0)))
	}
	claim, _ := bound(t, kube, ns, "trainer")
	n.wantPairs(claim, nics)
	n.unprepare(claim)
}

// wantRejected waits until the scheduler has searched the node's devices to the end. A search that it aborts
// leaves another message.
func (n *draNode) wantRejected(namespace, name string) {
	n.t.Helper()
	eventually.NoError(n.t, "the scheduler to reject the node for pod "+name, func() error {
		pod, err := n.kube.CoreV1().Pods(namespace).Get(n.t.Context(), name, metav1.GetOptions{})
		if err != nil {
			return err
		}
		if got := fmt.Sprint(pod.Status.Conditions); !strings.Contains(got, "cannot allocate all claims") || strings.Contains(got, "timed out") {
			return fmt.Errorf("its conditions are %s", got)
		}
		return nil
	})
}

const sharingPod = `
apiVersion: resource.k8s.io/v1
kind: ResourceClaim
metadata: {name: %[1]s}
spec: {devices: {%[2]s}}
---
apiVersion: v1
kind: Pod
metadata: {name: %[1]s}
spec: {resourceClaims: [{name: r, resourceClaimName: %[1]s}], containers: [{name: app, image: app}]}
`

// Whatever the scheduler allocates, a prepared request has distinct devices, and the remedies work.
func TestDRASharedPoolGivesDistinctDevices(t *testing.T) {
	kube := draCluster(t)
	ns := lab.Namespace(t)
	n := newNode(t, kube, "shared-node")
	n.atEnd("the feature gate", func(ctx context.Context) error { return lab.Cluster(t).SetFeatureGates(ctx, "") })
	noError(t, lab.Cluster(t).SetFeatureGates(t.Context(), "DRAConsumableCapacity=true"))

	n.kernel = sysfsKernel{memory{n.host}, imitateSysfs(t, gpuNICs("InfiniBand")[2:])}
	n.start()
	n.configure(`{deviceManagerConfigs: {rdma: {enabled: true}}, pools: [{name: trial, shared: true, filter: {deviceManagers: [rdma]}}]}`)
	trialClass(t, kube, ns, "[]")

	request := func(name, more string) string {
		return fmt.Sprintf("{name: %s, exactly: {deviceClassName: %s, %s}}", name, ns, more)
	}
	selecting := func(name string) string {
		return request(name, `selectors: [{cel: {expression: 'device.attributes["`+draDriver+`"].kernelIfName == "`+name+`"'}}]`)
	}

	for _, c := range []struct {
		pod, devices string
		want         int
	}{
		{"counted", "requests: [" + request("a", "count: 8") + "]", railCount},
		{"all", "requests: [" + request("a", "allocationMode: All") + "]", railCount},
		{"all-again", "requests: [" + request("a", "allocationMode: All") + "]", railCount},
		{"selected", "requests: [" + selecting("rail0") + ", " + selecting("rail1") + "]", 2},
		{"distinct", "requests: [" + request("a", "") + ", " + request("b", "") + "], constraints: [{distinctAttribute: " + draDriver + "/rdmaName}]", 2},
	} {
		lab.Apply(t, fmt.Sprintf(sharingPod, c.pod, c.devices), "--namespace="+ns)
		claim, _ := bound(t, kube, ns, c.pod)
		distinct := map[string]bool{}
		for _, r := range claim.Status.Allocation.Devices.Results {
			distinct[r.Device] = true
		}

		err := n.prepare(claim)
		if c.pod == "counted" && len(distinct) < c.want { // depends on the scheduler's version
			if !strings.Contains(fmt.Sprint(err), "replace count with allocationMode: All") {
				t.Errorf("got %v for %d distinct devices, want a refusal with the remedy", err, len(distinct))
			}
		} else if err != nil || len(distinct) != c.want {
			t.Errorf("pod %s: got %d distinct devices and %v, want %d", c.pod, len(distinct), err, c.want)
		}
	}
}
