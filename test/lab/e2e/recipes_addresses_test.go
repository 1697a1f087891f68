// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package e2e_test

import (
	"fmt"

	"github.com/weftnet/weft/test/manual"
)

// separateNetworksRecipe gives two servers the same address. Each client must reach the one on its own network.
func (r *manualRig) separateNetworksRecipe() {
	has(r.t, r.paste(manual.Section(r.t, "guides/ipam.md", "One subnet on separate networks")), "red", "blue")
	networks := []string{"red", "blue"}
	const request = `[{"name": %q, "ips": ["10.30.0.%d/24"]}]`
	for _, name := range networks {
		r.create(name, fmt.Sprintf(request, name, 10), serving)
		r.startOnSecondNode(name+"-client", fmt.Sprintf(request, name, 11))
	}
	r.running(networks...)
	for _, name := range networks {
		r.fetches(name+"-client", "10.30.0.10:8080", name)
	}
	r.run("weft get addresses") // exits with 1 for a duplicate
	r.remove("red", "blue", "red-client", "blue-client")
}

func (r *manualRig) fullRangeRecipe() {
	const network = `{"cniVersion": "1.0.0", "type": "macvlan", "master": "eth1", "ipam": {"type": "weft-ipam", %s}}`
	r.nad("small", fmt.Sprintf(network, `"range": "192.168.50.16-192.168.50.16/24"`))
	r.create("first", "small")
	r.running("first")
	r.create("second", "small")
	r.event("second", "no free address")
	r.nad("small", fmt.Sprintf(network, manual.Section(r.t, "guides/ipam.md", "When a range is full").Replace("50.99", "50.16").Blocks[0].Text))
	r.exec("first", "ping", "-c1", "-W5", r.address(r.running("second"), "net1", "192.168.50.2"))
	r.remove("first", "second")
}

func (r *manualRig) serviceRecipes() {
	r.paste(manual.Section(r.t, "guides/services.md", "Find pods by name"))
	r.prints("kubectl exec client -- timeout 5 wget -qO- http://db-0.db", "db-0")
	defer r.onEachNode("ip link delete to-pods")
	r.giveNodesAMacvlan("192.168.70.")
	r.paste(manual.Section(r.t, "guides/services.md", "ClusterIP, NodePort and LoadBalancer"))
	for _, node := range r.cp.Nodes() {
		r.wait("the node port on "+node.Name, func() error {
			return r.cp.Script(r.t.Context(), "timeout 5 busybox wget -Y off -qO- http://"+node.Address+":30080 | grep -x db-0")
		})
	}
	r.run("kubectl delete statefulset db --cascade=orphan; kubectl delete pod db-0 client --now")
}
