// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package plugin_test

import (
	"io"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/weftnet/weft/internal/eventually"
)

const (
	plainBridge = `{"type":"bridge","bridge":"br1","ipam":{"type":"static","addresses":[{"address":"10.7.0.2/24"}]}}`
	ipv6Bridge  = `{"type":"bridge","bridge":"br1","ipam":{"type":"static","addresses":[{"address":"fd07::2/64"}]}}`
)

func TestPodOnANarrowBridgeTransfersData(t *testing.T) {
	f := newWiredNode(t, "", `"plugins":[`+plainBridge+`]`)
	// The far end takes full frames, as another node's pod would. Only the tunnel is narrow.
	far := f.neighbour(f.host, "10.7.0.3/24")
	f.sh(f.host, "ip link set far mtu 1450 master br1")
	f.sh(far, "ip link set near gso_max_segs 1")
	f.agent.Ask("net")
	f.ok("ADD")
	f.sh(f.ns, "ip link set net1 gso_max_segs 1") // a NIC sends single frames

	conn := f.connect([]flow{{"the far pod", f.ns, "", "10.7.0.3"}})[0]
	require.NoError(t, conn.SetDeadline(time.Now().Add(eventually.Timeout)))
	data := make([]byte, 10_000)
	_, err := conn.Write(data)
	require.NoError(t, err)
	_, err = io.ReadFull(conn, data)

	require.NoError(t, err, "the echo")
	f.ok("CHECK")
	f.hotPlug(f.agent, "", 0)
}

func TestMTUOfABridgesPod(t *testing.T) {
	const (
		narrowUplink = "ip link set spare0 mtu 1450 master br1;"
		tinyUplink   = "ip link set spare0 mtu 1230 master br1"
		otherPod     = "ip link add mv0 type veth peer name veth0123abcd mtu "
	)
	for name, c := range map[string]struct{ wiring, plugins, want string }{
		"a narrow uplink":              {wiring: narrowUplink, plugins: plainBridge, want: "1450"},
		"the widest of two":            {wiring: narrowUplink + "ip link set lan0 mtu 1400 master br1", plugins: plainBridge, want: "1450"},
		"jumbo frames":                 {wiring: "ip link set spare0 mtu 9000 master br1", plugins: plainBridge, want: "1500"},
		"beside a NIC":                 {wiring: narrowUplink + "ip link set lan0 master br1", plugins: plainBridge, want: "1500"},
		"beside an older pod":          {wiring: narrowUplink + otherPod + "1500; ip link set veth0123abcd master br1", plugins: plainBridge, want: "1500"},
		"only another pod is narrow":   {wiring: otherPod + "1400; ip link set veth0123abcd master br1", plugins: plainBridge, want: "1500"},
		"the NAD sets one":             {wiring: narrowUplink, plugins: `{"type":"bridge","bridge":"br1","mtu":1300}`, want: "1300"},
		"too small for IPv6":           {wiring: tinyUplink, plugins: ipv6Bridge, want: "1500"},
		"as small, but only with IPv4": {wiring: tinyUplink, plugins: plainBridge, want: "1230"},
	} {
		t.Run(name, func(t *testing.T) {
			f := newWiredNode(t, c.wiring, `"plugins":[`+c.plugins+`]`)
			f.agent.Ask("net")

			f.ok("ADD")

			assert.Contains(t, f.sh(f.ns, "ip link show net1"), " mtu "+c.want+" ")
		})
	}
}

// tuning changes only the pod's end. A narrower port would drop its frames.
func TestPortOfATunedPodKeepsItsMTU(t *testing.T) {
	f := newWiredNode(t, "ip link set spare0 mtu 1450 master br1", `"plugins":[`+plainBridge+`,{"type":"tuning","mtu":1500,"dataDir":"`+t.TempDir()+`"}]`)
	f.agent.Ask("net")

	f.ok("ADD")

	assert.Regexp(t, `veth\w{8}@.* mtu 1500 `, f.sh(f.host, "ip link show master br1"))
}
