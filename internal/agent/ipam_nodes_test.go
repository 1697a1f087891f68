// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package agent_test

import (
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
