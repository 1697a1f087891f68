// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package agent

import (
	"encoding/json"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	drapb "k8s.io/kubelet/pkg/apis/dra/v1"

	"github.com/weftnet/weft/internal/agent/config"
	"github.com/weftnet/weft/internal/agent/netdriver"
	"github.com/weftnet/weft/internal/cni/plan"
	"github.com/weftnet/weft/internal/cni/protocol"
	"github.com/weftnet/weft/internal/dra/kubelet/kubelettest"
	"github.com/weftnet/weft/internal/eventually"
	"github.com/weftnet/weft/internal/host/kernel"
	"github.com/weftnet/weft/internal/host/kernel/kerneltest"
	"github.com/weftnet/weft/internal/host/pci"
	"github.com/weftnet/weft/internal/host/statedir"
	"github.com/weftnet/weft/internal/kube/kubetest"
)

// inMemory adds Close to the fake kernel.
type inMemory struct{ *kerneltest.Host }

func (inMemory) Close() error { return nil }

const pf pci.Addr = "0000:03:00.0"

const (
	podNetns   = "/run/netns/pod"
	driverName = "networkdriver.cilium.io"
)

const claimObjects = `
kind: Pod
metadata: {name: web, uid: u1}
spec: {nodeName: n1, resourceClaims: [{name: net, resourceClaimName: net}]}
---
kind: Pod
metadata: {name: second, uid: u2}
spec: {nodeName: n1, resourceClaims: [{name: net, resourceClaimName: net}]}
---
apiVersion: resource.k8s.io/v1
kind: ResourceClaim
metadata: {name: net, uid: c1}
spec: {}
status:
  reservedFor: [{resource: pods, name: web, uid: u1}]
  allocation:
    devices:
      results: [{request: net, driver: networkdriver.cilium.io, pool: n1/fast, device: %s}]
      config: [{source: FromClaim, requests: [net], opaque: {driver: networkdriver.cilium.io, parameters: {podIfName: net9, vlan: 7}}}]
---
apiVersion: cilium.io/v2alpha1
kind: CiliumNetworkDriverNodeConfig
metadata: {name: n1}
spec:
  deviceManagerConfigs: {sriov: {enabled: true, ifaces: [{ifName: ens1f0, vfCount: 2}]}}
  pools: [{name: fast, filter: {deviceManagers: [sr-iov]}}]
`

// driverNode is an agent with the network driver on a fake kernel, and the objects of claimObjects.
type driverNode struct {
	agent    *Agent
	host     *kerneltest.Host
	server   *kubetest.Server
	kubelet  *kubelettest.Kubelet
	stateDir string
}

func startDriverNode(t *testing.T) driverNode {
	t.Helper()
	own, err := kernel.OpenNetns("/proc/thread-self/ns/net")
	if err != nil {
		t.Fatal(err)
	}
	defer own.Close()
	if err := own.SetUp("lo", true); err != nil { // for the API server
		t.Fatal(err)
	}
	dir := t.TempDir()
	kubelet := kubelettest.Start(t)
	server := kubetest.New(t)
	host := kerneltest.NewHost()
	host.AddPF(pf, "ens1f0", 4)
	host.AddNamespace(podNetns)
	host.AddNamespace(podNetns + "2")
	device := strings.NewReplacer(":", "-", ".", "-").Replace(string(kerneltest.VFAddr(pf, 0)))
	server.Apply(fmt.Sprintf(claimObjects, device))
	state := filepath.Join(dir, "state")
	if err := os.Mkdir(state, 0o700); err != nil {
		t.Fatal(err)
	}
	// Releases up to 0.13.0 recorded the VFs that they created.
	require.NoError(t, os.CopyFS(filepath.Join(state, statedir.PFs), os.DirFS("testdata/pfs")))
	// With a saved config the driver does not wait for /version, which the fake API server lacks.
	if err := os.WriteFile(filepath.Join(state, "networkdriver.json"), []byte(`{}`), 0o600); err != nil {
		t.Fatal(err)
	}
	cfg, err := config.Parse("agent.yaml", fmt.Appendf(nil, `
nodeName: n1
kubeconfig: %[2]s
stateDir: %[1]s/state
socketDir: %[1]s/run
metricsAddress: ""
cni: {confDir: %[1]s, binDir: %[1]s, kubeletDir: %[1]s}
networkDriver: {enabled: true, kubeletDir: %[3]s, nriSocket: %[1]s/nri.sock, cdiDir: %[3]s, sysfs: %[1]s}
`, dir, server.Kubeconfig(nil), kubelet.Dir()), config.Overrides{})
	if err != nil {
		t.Fatal(err)
	}
	a, err := New(cfg, "v0", slog.New(slog.NewTextHandler(t.Output(), nil)))
	if err != nil {
		t.Fatal(err)
	}
	a.UseKernel(inMemory{host})
	ended := make(chan error, 1)
	go func() { ended <- a.Run(t.Context()) }()
	t.Cleanup(func() {
		if err := <-ended; err != nil {
			t.Error(err)
		}
	})
	kubelet.WaitFor(driverName)
	eventually.True(t, "two VFs", func() bool { return len(a.driver.Devices()) == 2 })
	return driverNode{a, host, server, kubelet, state}
}

// TestClaim follows a claim through the agent: VFs are created, one is prepared and handed over, a
// second pod gets it only after the first has ended, and the kubelet unprepares it.
func TestClaim(t *testing.T) {
	n := startDriverNode(t)
	a, host, server, kubelet := n.agent, n.host, n.server, n.kubelet
	before := host.Snapshot()
	prepareClaim(t, kubelet)
	handOver(t, a, host, server)
	drawAsExtendedResource(t, a, server)
	passOn(t, a, host, server)

	if _, err := kubelet.Unprepare(t.Context(), driverName, &drapb.Claim{Namespace: "default", Name: "net", Uid: "c1"}); err != nil {
		t.Fatal(err)
	}
	if d := cmp.Diff(before, host.Snapshot()); d != "" {
		t.Errorf("the host (-before +after):\n%s", d)
	}
	if left := a.driver.Claims(); len(left) != 0 {
		t.Errorf("claims that are left: %+v", left)
	}
}

func prepareClaim(t *testing.T, kubelet *kubelettest.Kubelet) {
	t.Helper()
	answers, err := kubelet.Prepare(t.Context(), driverName, &drapb.Claim{Namespace: "default", Name: "net", Uid: "c1"})
	if err != nil || answers["c1"].GetError() != "" {
		t.Fatalf("prepare: %v %v", answers["c1"], err)
	}
}

// handOver moves the device into the first pod and checks that the second is refused.
func handOver(t *testing.T, a *Agent, machine *kerneltest.Host, server *kubetest.Server) {
	t.Helper()
	<-a.cluster.Synced()
	src, err := a.plannerSource(t.Context(), protocol.Request{Verb: protocol.VerbPlan})
	require.NoError(t, err)
	s := src.(netdriver.Source)
	names, err := s.Prepared("u1")
	require.NoError(t, err)
	assert.Equal(t, []string{"net9"}, names)
	_, err = s.Prepared("u2")
	assert.ErrorContains(t, err, "claim default/net is in use by the pod with UID u1", "the second pod")

	// A pod that has not reached the cache is waited for. TestRetryUntilCached covers the timing.
	server.Apply(`{"kind":"Pod","metadata":{"name":"third","uid":"u3"},"spec":{"nodeName":"n1"}}`)
	eventually.True(t, "a pod without claims to be admitted", func() bool {
		names, err := s.Prepared("u3")
		return err == nil && len(names) == 0
	})

	drawn := a.claimedDevices("u1")
	assert.Equal(t, driverName, drawn.Driver)
	require.Len(t, drawn.Devices, 1, "devices for networks")
	assert.Equal(t, driverName+"/fast", drawn.Devices[0].Resource)
	assert.Equal(t, string(kerneltest.VFAddr(pf, 0)), drawn.Devices[0].ID)

	req := protocol.HandoverRequest{Sandbox: plan.Sandbox{ContainerID: "cid", Netns: podNetns}, PodNamespace: "default", PodName: "web", PodUID: "u1", IfNames: []string{"eth0"}}
	require.NoError(t, s.Handover(t.Context(), req))
	link, err := machine.Link(kernel.Namespace{Path: podNetns}, "net9")
	require.NoError(t, err, "in the pod")
	assert.True(t, link.Up, "in the pod")

	claims := a.driver.Claims()
	require.Len(t, claims, 1)
	assert.Equal(t, "web", claims[0].Pod)
	require.Len(t, claims[0].Devices, 1)
	assert.EqualValues(t, 7, claims[0].Devices[0].VLAN)
	used, what := a.driver.InUse(kerneltest.VFAddr(pf, 0))
	require.True(t, used)
	assert.Equal(t, "claim default/net", what)
}

// drawAsExtendedResource makes the claim the scheduler's own. Networks then find its VF by that resource's name.
func drawAsExtendedResource(t *testing.T, a *Agent, server *kubetest.Server) {
	t.Helper()
	server.Apply(`{kind: Pod, metadata: {name: web, uid: u1}, spec: {nodeName: n1},
  status: {extendedResourceClaimStatus: {resourceClaimName: net, requestMappings: [{resourceName: a.io/vf, requestName: net}]}}}`)
	eventually.True(t, "the VF under the extended resource's name", func() bool {
		found, err := a.source.Devices(t.Context(), &plan.Pod{Namespace: "default", Name: "web", UID: "u1"})
		return err == nil && cmp.Equal(found["a.io/vf"], []string{string(kerneltest.VFAddr(pf, 0))})
	})
}

// passOn deletes the first pod. The kubelet does not unprepare a claim that another pod waits for, so
// the agent has to transfer the device.
func passOn(t *testing.T, a *Agent, machine *kerneltest.Host, server *kubetest.Server) {
	t.Helper()
	src, err := a.plannerSource(t.Context(), protocol.Request{Verb: protocol.VerbPlan})
	if err != nil {
		t.Fatal(err)
	}
	s := src.(netdriver.Source)

	claim := server.Object("resourceclaims", "default", "net")
	claim["status"].(map[string]any)["reservedFor"] = []any{map[string]any{"resource": "pods", "name": "second", "uid": "u2"}}
	text, err := json.Marshal(claim)
	if err != nil {
		t.Fatal(err)
	}
	server.Apply(string(text))
	if _, err := s.Prepared("u2"); err == nil {
		t.Error("the second pod starts while the first one runs")
	}

	machine.DestroyNamespace(podNetns)
	machine.AddNamespace(podNetns) // a new namespace at the same path
	server.Delete("pods", "default", "web")
	eventually.True(t, "the second pod's turn", func() bool {
		names, err := s.Prepared("u2")
		return err == nil && cmp.Equal(names, []string{"net9"})
	})

	req := protocol.HandoverRequest{Sandbox: plan.Sandbox{ContainerID: "cid2", Netns: podNetns + "2"}, PodNamespace: "default", PodName: "second", PodUID: "u2", IfNames: []string{"eth0"}}
	if err := s.Handover(t.Context(), req); err != nil {
		t.Fatal(err)
	}
	if link, err := machine.Link(kernel.Namespace{Path: podNetns + "2"}, "net9"); err != nil || !link.Up {
		t.Errorf("in the second pod: %+v %v", link, err)
	}
}
