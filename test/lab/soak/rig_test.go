// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package soak_test

import (
	"fmt"
	"os"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/containernetworking/cni/libcni"
	"github.com/vishvananda/netlink"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/client-go/dynamic"

	"github.com/weftnet/weft/internal/eventually"
	"github.com/weftnet/weft/test/lab"
)

// Orphan cleanup is off, because it would hide what DEL leaves behind.
const agentConfig = `
pprof: true
ipam: {enabled: true}
cni: {orphanCleanup: false, concurrentPlugins: [macvlan]}
`

// Plugins take most of the CPU time, so the primary network uses the cheapest.
const primaryNetwork = `{"cniVersion":"1.0.0","name":"primary","plugins":[{"type":"loopback"}]}`

// The ranges are small, so that addresses are reused often.
var networks = map[string]string{
	"left":   `"type":"macvlan","master":"data","ipam":{"type":"weft-ipam","range":"10.80.0.0/24"}`,
	"right":  `"type":"macvlan","master":"data","ipam":{"type":"weft-ipam","range":"10.82.0.0/24"}`,
	"bridge": `"type":"bridge","bridge":"soak0","ipam":{"type":"weft-ipam","ipRanges":[{"range":"10.81.0.0/24"},{"range":"fd00:81::/120"}]}`,
}

// workload is a kind of pod.
type workload struct {
	networks  string
	addresses int
}

var (
	small = workload{"left", 1}
	large = workload{"left,right,bridge", 4}
)

// rig is a bare node with a running agent.
type rig struct {
	node         *lab.BareNode
	host         *netlink.Handle
	conf         *libcni.NetworkConfigList
	nads, leases dynamic.ResourceInterface

	residents []*sandbox // stay attached through all rounds
	inUse     sync.Map   // address to the ID of the sandbox that has it and is between two calls
	durations sync.Map   // callKind to the duration of the last successful call
	count     counters
}

type counters struct {
	cycles, refused                atomic.Int64 // a refused ADD and its DEL are not a cycle
	addKills, delKills, agentKills atomic.Int64
	outages, temporaryLinks        atomic.Int64
}

func (c *counters) kills() int64 { return c.addKills.Load() + c.delKills.Load() + c.agentKills.Load() }

func (c *counters) String() string {
	return fmt.Sprintf("%d cycles, %d kills (%d ADD, %d DEL, %d agent), %d outages, %d refused ADDs, %d temporary links",
		c.cycles.Load(), c.kills(), c.addKills.Load(), c.delKills.Load(), c.agentKills.Load(), c.outages.Load(), c.refused.Load(), c.temporaryLinks.Load())
}

func newRig(t *testing.T) *rig {
	t.Helper()
	ctx := t.Context()
	cp := lab.Cluster(t)
	client, err := dynamic.NewForConfig(cp.Config())
	check(t, err)
	nads := schema.GroupVersionResource{Group: "k8s.cni.cncf.io", Version: "v1", Resource: "network-attachment-definitions"}
	leases := schema.GroupVersionResource{Group: "weftnet.github.io", Version: "v1alpha1", Resource: "addressleases"}
	r := &rig{nads: client.Resource(nads).Namespace(metav1.NamespaceDefault), leases: client.Resource(leases)}
	r.node, err = cp.StartBareNode(ctx, lab.BareOptions{})
	check(t, err)
	r.host, err = r.openNetNS("/proc/1/ns/net")
	check(t, err)
	t.Cleanup(r.host.Close)
	check(t, os.WriteFile(r.node.Path(lab.PrimaryConf), []byte(primaryNetwork), 0o600))
	check(t, r.node.InstallAgent(ctx, agentConfig, "ipam/crd-addressleases.yaml", "ipam/rbac.yaml", "ipam/policy.yaml"))
	for name, keys := range networks {
		r.createNAD(t, name, keys)
	}
	check(t, r.node.StartAgent(ctx))
	r.conf, err = r.node.Network(lab.WeftConf)
	check(t, err)
	r.residents = []*sandbox{r.attached(t, "resident-small", small), r.attached(t, "resident-large", large)}
	return r
}

func (r *rig) createNAD(t *testing.T, name, keys string) {
	t.Helper()
	_, err := r.nads.Create(t.Context(), &unstructured.Unstructured{Object: map[string]any{
		"apiVersion": "k8s.cni.cncf.io/v1", "kind": "NetworkAttachmentDefinition",
		"metadata": map[string]any{"name": name},
		"spec":     map[string]any{"config": `{"cniVersion":"1.0.0",` + keys + `}`},
	}}, metav1.CreateOptions{})
	check(t, err)
}

// attached returns a new pod's sandbox after its ADD.
func (r *rig) attached(t *testing.T, name string, kind workload) *sandbox {
	t.Helper()
	s, err := r.newSandbox(t.Context(), name, kind)
	check(t, err)
	t.Cleanup(s.netlink.Close)
	eventually.NoError(t, "the ADD of "+name, func() error { return r.call(t.Context(), s, add, never) })
	return s
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
