// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package agent_test

import (
	"context"
	"encoding/json"
	"log/slog"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	drapb "k8s.io/kubelet/pkg/apis/dra/v1"

	"github.com/weftnet/weft/internal/agent"
	"github.com/weftnet/weft/internal/agent/config"
	"github.com/weftnet/weft/internal/dra/kubelet/kubelettest"
	"github.com/weftnet/weft/internal/host/kernel/kerneltest"
	"github.com/weftnet/weft/internal/kube/kubetest"
)

type closableHost struct{ *kerneltest.Host }

func (closableHost) Close() error { return nil }

const claimOnNetwork = `
kind: Pod
metadata: {name: p, uid: uid-p}
spec: {nodeName: n1, resourceClaims: [{name: net, resourceClaimName: net}]}
---
kind: NetworkAttachmentDefinition
metadata: {name: fast}
spec: {config: '{"cniVersion":"1.0.0","type":"sriov","ipam":{"type":"weft-ipam","range":"10.9.0.1-10.9.0.1/24"}}'}
---
kind: ResourceClaim
metadata: {name: net, uid: c1}
spec: {}
status:
  reservedFor: [{resource: pods, name: p, uid: uid-p}]
  allocation:
    devices:
      results: [{request: net, driver: networkdriver.cilium.io, pool: n1/fast, device: DEVICE}]
      config: [{source: FromClaim, requests: [net], opaque: {driver: networkdriver.cilium.io, parameters: {podIfName: net9, ipamNetwork: fast}}}]
---
kind: CiliumNetworkDriverNodeConfig
metadata: {name: n1}
spec:
  deviceManagerConfigs: {sriov: {enabled: true, ifaces: [{ifName: ens1f0, vfCount: 1}]}}
  pools: [{name: fast, filter: {deviceManagers: [sr-iov]}}]
`

// The driver moves a VF of the fake kernel. The test then gives the pod's real namespace a link with its name.
func TestClaimedLinkBelongsToItsNetwork(t *testing.T) {
	const pf, driver = "0000:03:00.0", "networkdriver.cilium.io"
	r := newPolicyRig(t)
	kubelet := kubelettest.Start(t)
	host := kerneltest.NewHost()
	host.AddPF(pf, "ens1f0", 1)
	host.AddNamespace(r.netns)
	r.server.Apply(strings.Replace(claimOnNetwork, "DEVICE", strings.NewReplacer(":", "-", ".", "-").Replace(string(kerneltest.VFAddr(pf, 0))), 1))
	r.putPolicy("default", "fast, lan", fromWeb)
	if err := os.MkdirAll(filepath.Join(r.dir, "state"), 0o700); err != nil {
		t.Fatal(err)
	}
	r.write(filepath.Join(r.dir, "state", "networkdriver.json"), "{}") // the fake API server lacks /version
	r.config["ipam"] = map[string]any{"enabled": true}
	r.config["networkDriver"] = map[string]any{"enabled": true, "kubeletDir": kubelet.Dir(), "nriSocket": filepath.Join(r.dir, "nri.sock"), "cdiDir": kubelet.Dir(), "sysfs": r.dir}
	cfg, err := config.Parse("agent.yaml", []byte(r.json(r.config)), config.Overrides{})
	if err != nil {
		t.Fatal(err)
	}
	a, err := agent.New(cfg, "v0", slog.New(slog.NewTextHandler(t.Output(), nil)))
	if err != nil {
		t.Fatal(err)
	}
	a.UseKernel(closableHost{host})
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	go func() { ended <- a.Run(ctx) }()
	defer func() { cancel(); <-ended }()
	kubelet.WaitFor(driver)
	r.await("the claim to be prepared", func() bool {
		answers, err := kubelet.Prepare(t.Context(), driver, &drapb.Claim{Namespace: "default", Name: "net", Uid: "c1"})
		return err == nil && answers["c1"].GetError() == "" && r.node().Ready
	})

	if err := a.HandOver(t.Context(), "uid-p", "without-record"); err == nil || !strings.Contains(err.Error(), "MultiNetworkPolicy default/p selects the pod") {
		t.Errorf("got %v, want a sandbox that started without weft-cni to be refused its device", err)
	}
	r.add("p", "")
	r.onHost("ip link add net9 link lan0 netns " + r.netns + " type macvlan mode bridge")
	r.inPod("ip address add 10.9.0.1/24 dev net9; ip link set net9 up")
	r.want("after ADD", web)
	r.await("network-status to list the link, which makes the pod a peer", func() bool { return slices.Contains(r.status("p"), "default/fast net9 10.9.0.1") })

	// The claim's address is now that of a local pod, even if its owner removes network-status.
	r.server.Apply(r.nad("db", json.RawMessage(`{"cniVersion":"1.0.0","type":"macvlan","master":"lan0",`+
		`"ipam":{"type":"static","addresses":[{"address":"10.9.0.2/24"}]}}`)) + "\n---\n" + r.pod("db", "db"))
	r.putPolicy("default", "fast, db", fromWeb)
	r.senders = r.netns
	r.netns = kerneltest.Netns(t).Path()
	r.address = "10.9.0.2"
	r.add("db", "db")
	r.run("nsenter", "--net="+r.senders, "ip", "address", "add", "10.9.0.3/24", "dev", "net9")
	r.await("the policy to select db", func() bool { return !r.reaches("10.9.0.3") })
	r.server.Inject(kubetest.Fault{Verb: "patch", Resource: "pods", Name: "p", Status: http.StatusServiceUnavailable})
	r.server.Annotate("default", "p", statusKey, "")
	r.server.Apply(`{kind: Pod, spec: {nodeName: n2}, metadata: {name: web, labels: {app: web},
  annotations: {` + statusKey + `: '[{"name": "default/fast", "ips": ["10.9.0.1", "10.9.0.3"]}]'}}}`)
	r.await("the peer's other address to count", func() bool { return r.reaches("10.9.0.3") })
	if r.reaches("10.9.0.1") {
		t.Error("a stranger passes, because a remote peer has the address of its claimed device")
	}
}
