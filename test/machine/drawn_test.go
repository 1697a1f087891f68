// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package machine_test

import (
	"fmt"
	"os/exec"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/weftnet/weft/internal/cni/planner/plannertest"
	"github.com/weftnet/weft/internal/host/kernel/kerneltest"
)

func TestDrawnIPv6AddressIsUsableAtOnce(t *testing.T) {
	c := openNICs(t, 0)
	for name, plugin := range map[string]string{"ipvlan": `"type":"ipvlan","mode":"l2"`, "vlan": `"type":"vlan","vlanId":100`} {
		for _, gateway := range []string{"", `,"gateway":"fd78::1"`} {
			t.Run(name+gateway, func(t *testing.T) {
				var pods []pod
				for i := range 2 { // a node for each NIC
					n := newNode(t, t.TempDir())
					agent := n.withAgent()
					agent.Network("lan", fmt.Sprintf(`{"cniVersion":"1.0.0","name":"lan",%s,"master":%q,"ipam":{"type":"weft-ipam",
						"ipRanges":[{"range":"10.78.0.%d-10.78.0.%[3]d/24"},{"range":"fd78::/64"%s}]}}`, plugin, c.pf(i), 10+i, gateway))
					agent.Ask("lan")
					p := pod{name: "pod-a", uid: "uid-1", sandbox: fmt.Sprint("sandbox-", i), netns: kerneltest.RemovableNetns(t)}
					pods = append(pods, p)
					slowDetection(t, p)

					n.ok("ADD", p)
					defer n.ok("DEL", p)

					assert.Contains(t, ip(t, p, "-6 address show dev net1 -tentative"), "inet6 fd78::")
				}
				exchangePackets(t, "net1", pods...)
			})
		}
	}
}

// slowDetection makes the usual duplicate address detection on a pod's new links take 15 seconds, which is longer than
// a plugin waits for it. A hurried one takes 300 ms.
func slowDetection(t *testing.T, p pod) {
	t.Helper()
	out, err := exec.CommandContext(t.Context(), "nsenter", "--net="+p.netns, "sh", "-c", "echo 15 >/proc/sys/net/ipv6/conf/default/dad_transmits").CombinedOutput()
	require.NoError(t, err, "%s", out)
}

// withAgent replaces the node's manifests with an agent that leases addresses.
func (n *node) withAgent() *plannertest.Agent {
	agent := plannertest.Listen(n.t, n.at("agent.sock"))
	delete(n.conf, "manifests")
	n.conf["agentSocket"] = n.at("agent.sock")
	n.conf["binDir"] = agent.EnableIPAM(n.t, n.at("state"), n.weft)
	return agent
}
