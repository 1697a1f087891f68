// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package agent_test

import (
	"encoding/json"
	"net/http"
	"testing"

	"github.com/weftnet/weft/internal/kube/kubetest"
)

func TestAddressOfTheNodesZone(t *testing.T) {
	r := newIPAMRig(t, "weft-ipam")
	member := func(zone, subnet string) map[string]any {
		return map[string]any{"nodes": map[string]string{"zone": zone}, "use": map[string]string{"subnet": subnet}}
	}
	ranges := [][]any{{member("a", "10.1.0.0/24"), member("b", "10.2.0.0/24")}}
	r.server.Apply(r.nad("pool", map[string]any{"cniVersion": "1.0.0", "type": "addressed", "ipam": map[string]any{"type": "weft-ipam", "ranges": ranges}}))
	setZone := func(zone string) {
		metadata := map[string]any{"name": "n1", "namespace": "", "labels": map[string]string{"zone": zone}}
		r.server.Apply(r.json(map[string]any{"apiVersion": "v1", "kind": "Node", "metadata": metadata}))
	}
	setZone("b")
	r.startReady()
	r.add("a", "pool")
	r.awaitHolder("10.2.0.2", "a")
	setZone("a")
	r.add("b", "pool")
	r.awaitHolder("10.1.0.2", "b")
	setZone("c")
	r.addFails("c", 7, "zone=c")
	r.server.Inject(kubetest.Fault{Resource: "nodes", Status: http.StatusForbidden})
	r.addFails("c", 11, "deploy/ipam/rbac.yaml")
}

// The range has the node's real address, another node's, one that a cloud has assigned to this node for its pods,
// and one that no Node lists.
func TestCloudAssignedAddressesGoToPods(t *testing.T) {
	r := newIPAMRig(t, "weft-ipam")
	host := &lossRig{rig: r}
	host.onHost("ip link add lan0 up type veth peer name lan1; ip address add 10.9.0.1/24 dev lan0")
	defer host.onHost(delLAN)
	r.server.Apply(r.nad("pool", json.RawMessage(
		`{"cniVersion":"1.0.0","type":"addressed","master":"lan0","ipam":{"type":"weft-ipam","range":"10.9.0.1-10.9.0.4/24"}}`)))
	r.server.Apply(`{kind: Node, metadata: {name: n1, namespace: ""},
  status: {addresses: [{type: InternalIP, address: 10.9.0.1}, {type: InternalIP, address: 10.9.0.3}, {type: ExternalIP, address: 10.9.0.2}]}}
---
{kind: ConfigMap, metadata: {name: weft-node-addresses, namespace: kube-system}, data: {internalIPs: "10.9.0.1\n10.9.0.2\n10.9.0.3"}}`)
	r.startReady()
	r.add("a", "pool")
	r.awaitHolder("10.9.0.4", "a")
	if n := r.server.Count("get", "nodes"); n != 0 {
		t.Errorf("an ordinary ADD read the Node %d times, want no such request", n)
	}
	r.add("b", "pool")
	r.awaitHolder("10.9.0.3", "b")
	r.addFails("c", 11, "because nodes have 2 of its addresses, such as 10.9.0.1")
}
