// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package lease

import (
	"net/netip"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/weftnet/weft/internal/ipam"
)

// settle waits until every agent has seen an edit and gives out addresses again.
func (sc scene) settle() { sc.run(watchLag + editDelay) }

func TestRunningPodsFollowNetworkName(t *testing.T) {
	sc := newScene(t)
	r := lowest(sparse)
	old := sc.add(sc.a, sc.barePod(), r)
	sc.wantAddress("10.1.0.1", old)

	sc.rename("red")
	sc.settle()
	// Another NAD in the new space knows nothing of the old one.
	neighbour := r
	neighbour.Network = "other/net"
	neighbour.Space = "red"
	sc.wantAddress("10.1.0.2", sc.add(sc.b, sc.barePod(), neighbour))
	sc.del(old)
	sc.wantLeasesAfter(time.Second, 1)
}

func TestNetworkNameChangesWhileAgentsAreDown(t *testing.T) {
	sc := newScene(t)
	r := lowest(sparse)
	old := sc.add(sc.a, sc.barePod(), r)
	sc.wantAddress("10.1.0.1", old)

	sc.a.stopAgent()
	sc.b.stopAgent()
	sc.rename("red")
	sc.startAgent(sc.b)
	sc.wantAddress("10.1.0.2", sc.add(sc.b, sc.barePod(), r))
	sc.wantAddError(ErrInUse, sc.b, sc.barePod(), asking(r, old.addrs[0]))

	// A separate segment may use the address, which is the purpose of network_name.
	separate := r
	separate.Network = "ns/separate"
	separate.Space = "blue"
	sc.sandboxes = sc.sandboxes[1:]
	sc.wantAddress("10.1.0.1", sc.add(sc.b, sc.barePod(), separate))
}

// twin adds the NAD other/net, with the same range, and puts both on the given segments.
func (sc scene) twin(space, segment string) ipam.Request {
	r := lowest(sparse)
	r.Network = "other/net"
	r.Space = space
	sc.network.Segment = "br1"
	sc.network.Ranges = r.Ranges
	for _, n := range sc.nodes {
		n.agent.SetNetwork(sc.network)
		n.agent.SetNetwork(Network{Name: r.Network, Type: ipam.Type, Space: space, Segment: segment, Ranges: r.Ranges})
	}
	return r
}

func TestTwoNADsOfOneSegmentGetNetworkName(t *testing.T) {
	sc := newScene(t)
	r := lowest(sparse)

	s := sc.add(sc.a, sc.replica("web-0"), sticky(r))
	sc.wantAddress("10.1.0.1", s)
	sc.stop(s)

	sc.wantAddress("10.1.0.2", sc.add(sc.a, sc.barePod(), r))
	twin := sc.twin("red", "br1") // it never had a lease without the name
	sc.wantAddress("10.1.0.3", sc.add(sc.b, sc.barePod(), twin))
	sc.wantAddress("10.1.0.4", sc.add(sc.a, sc.barePod(), r))
	for range 10 { // the world fails the test on a duplicate
		first := sc.startAdd(sc.a, sc.barePod(), r)
		second := sc.startAdd(sc.b, sc.barePod(), twin)
		require.NoError(t, sc.wait(first).err)
		require.NoError(t, sc.wait(second).err)
	}
	sc.wantLeasesAfter(time.Minute, 24)

	sc.rename("red") // no operator leases the idle claim's address there
	sc.settle()
	late := sc.add(sc.nodes[2], sc.barePod(), twin)
	assert.NotEqual(t, "10.1.0.1", late.addrs[0].String(), "the other NAD's claim keeps it")
}

func TestSeparateSegmentsReuseASubnet(t *testing.T) {
	for _, c := range []struct{ space, segment string }{{"", "br2"}, {"blue", "br1"}} {
		sc := newScene(t)
		sc.rename(c.space)
		sc.run(2 * memoryTime)
		sc.wantAddress("10.1.0.1", sc.add(sc.a, sc.barePod(), lowest(sparse)))
		sc.sandboxes[0].addrs = nil // the world has one segment
		sc.wantAddress("10.1.0.1", sc.add(sc.b, sc.barePod(), sc.twin("red", c.segment)))
	}
}

func TestEditDuringAllocationFailsIt(t *testing.T) {
	sc := newScene(t)
	s := sc.startAdd(sc.a, sc.barePod(), one)
	sc.run(latency / 4)
	sc.network.Space = "red"
	sc.showNetwork(sc.a)
	if sc.wait(s).err == nil {
		t.Error("the pod got an address in a space that other nodes may no longer check")
	}
	sc.wantLeasesAfter(time.Second, 0)
}

func TestRecreatedNADCountsAsEdited(t *testing.T) {
	sc := newScene(t)
	for space, wait := range map[string]time.Duration{"": 0, "red": editDelay} {
		a := newAllocator(Config{}, sc)
		a.SetNetwork(sc.network)
		a.DeleteNetwork(sc.network.Name)
		a.SetNetwork(Network{Name: sc.network.Name, Type: ipam.Type, Space: space})
		if got := max(0, a.lastEdit([]ipam.Request{one}).Add(editDelay).Sub(sc.now())); got != wait {
			t.Errorf("recreated in space %q: pods wait %s, want %s", space, got, wait)
		}
	}
}

func TestSwitchFromHostLocal(t *testing.T) {
	sc := newScene(t)
	r := lowest(sparse)
	sc.ranges = sparse
	sc.useHostLocal()
	first := sc.hostLocalPod(sc.a, sc.barePod())
	twin := sc.hostLocalPod(sc.b, sc.barePod()) // both have 10.1.0.1
	sc.wantLeasesAfter(2*time.Hour, 0)
	sc.edit(func(n *Network) { n.Type = ipam.Type })
	sc.run(watchLag)
	sc.hostLocalPod(sc.b, sc.barePod()) // planned before the edit
	sc.wantAddress("10.1.0.3", sc.add(sc.nodes[2], sc.barePod(), r))
	sc.del(first)
	sc.run(time.Minute)
	sc.wantAddress("10.1.0.4", sc.add(sc.a, sc.barePod(), r))
	sc.del(twin)
	sc.run(time.Minute)
	sc.wantAddress("10.1.0.1", sc.add(sc.a, sc.barePod(), r))
	if len(sc.conflicts) > 0 {
		t.Errorf("conflicts %v, want none", sc.conflicts)
	}
}

func TestStartingAgentAvoidsItsPodsAddresses(t *testing.T) {
	sc := newScene(t)
	sc.ranges = sparse
	sc.useHostLocal()
	sc.hostLocalPod(sc.a, sc.barePod())
	sc.a.stopAgent()
	sc.edit(func(n *Network) { n.Type = ipam.Type })
	sc.inject("list", loseRequest, 3)
	sc.startAgent(sc.a)
	sc.wantAddress("10.1.0.2", sc.add(sc.a, sc.barePod(), lowest(sparse)))
}

func TestAddressesOfEveryPodGetNoLease(t *testing.T) {
	sc := newScene(t)
	sc.ranges = one
	sc.useHostLocal()
	sc.hostLocalPod(sc.a, sc.barePod())
	sc.edit(func(n *Network) {
		n.Type = ipam.Type
		n.Static = []ipam.Address{{Address: netip.PrefixFrom(onlyAddr, 16)}}
	})
	sc.wantLeasesAfter(time.Minute, 0)
}

func TestNodeNeverPicksAddressThatItHolds(t *testing.T) {
	sc := newScene(t)
	r := lowest(sparse)
	first := sc.add(sc.a, sc.barePod(), r)
	sc.wantAddress("10.1.0.1", first)

	sc.add(sc.a, sc.barePod(), request("fd00::1-fd00::9/64"))
	sc.run(time.Minute)
	clear(sc.mem.leases)
	sc.wantAddress("10.1.0.2", sc.add(sc.a, sc.barePod(), r))
	sc.wantAddError(ErrInUse, sc.a, sc.barePod(), asking(r, first.addrs[0]))
	sc.wantLeasesAfter(2*time.Second, 3) // although no watch has shown the loss
}

func TestFirstAddressesOfNetworkShareOneList(t *testing.T) {
	sc := newScene(t)
	r := sparse
	r.Network = "ns/new"
	sc.add(sc.a, sc.barePod(), r, r, r)
	sc.wantRequests("the first three addresses", 4, 4)
	sc.add(sc.a, sc.barePod(), r)
	sc.wantRequests("the next", 1, 1)
}

func TestParseNetwork(t *testing.T) {
	type result struct{ kind, space, cniName string }
	for keys, want := range map[string]result{
		`"ipam":{"type":"weft-ipam","range":"10.0.0.0/24"}`:                                              {ipam.Type, "", "data"},
		`"name":"lan","ipam":{"type":"weft-ipam","range":"10.0.0.0/24","network_name":"red"}`:            {ipam.Type, "red", "lan"},
		`"ipam":{"type":"whereabouts","range":"10.0.0.0/24","network_name":"red"}`:                       {ipam.TypeWhereabouts, "red", "data"},
		`"ipam":{"type":"whereabouts","range":"10.0.0.0/24"}`:                                            {},
		`"ipam":{"type":"weft-ipam","range":"10.0.0.0/24","configuration_path":"/etc/may-name-a-space"}`: {},
		`"ipam":{"type":"weft-ipam","range":"10.0.0.0/33"}`:                                              {},
		`"ipam":{"type":"host-local","subnet":"10.0.0.0/24"}`:                                            {},
	} {
		n := ParseNetwork("ns/data", `{"type":"macvlan",`+keys+`}`)
		if got := (result{n.Type, n.Space, n.CNIName}); got != want {
			t.Errorf("%s: got %q, want %q", keys, got, want)
		}
	}
}

func TestNetworkKeepsAddressesIfAnyKindOfClaimCanApply(t *testing.T) {
	for name, tt := range map[string]struct {
		keys, ipamKeys string
		want           bool
	}{
		"plain":                    {},
		"sticky":                   {ipamKeys: `"sticky":true,`, want: true},
		"persistent IPs":           {keys: `"allowPersistentIPs":true,`, want: true},
		"a node's file may say so": {ipamKeys: `"network_name":"red","configuration_path":"/etc/defaults",`, want: true},
	} {
		t.Run(name, func(t *testing.T) {
			n := ParseNetwork("ns/net", `{`+tt.keys+`"type":"macvlan","ipam":{`+tt.ipamKeys+`"type":"weft-ipam","range":"10.0.0.0/24"}}`)

			assert.Equal(t, tt.want, n.Keeps)
		})
	}
}

func TestNetworkWithoutZonesHasItsRangesOnEveryNode(t *testing.T) {
	assert.Equal(t, dual.Ranges, Network{Ranges: dual.Ranges}.RangesOn(map[string]string{"zone": "a"}))
}

func TestAddressThatIsNoLongerEveryPodsGetsALease(t *testing.T) {
	sc := newScene(t)
	sc.ranges = one
	withStatic := sc.network
	withStatic.Static = []ipam.Address{{Address: netip.PrefixFrom(onlyAddr, 16)}}
	sc.a.agent.SetNetwork(withStatic)
	sc.hostLocalPod(sc.a, sc.barePod())
	sc.wantLeasesAfter(time.Hour, 0)

	sc.a.agent.SetNetwork(sc.network)

	sc.wantLeasesAfter(time.Second, 1)
}

// An ADD can read a recreated NAD before the agent's watch shows it.
func TestDeletedNADNoLongerDecidesTheSpace(t *testing.T) {
	sc := newScene(t)
	sc.a.agent.SetNetwork(Network{Name: "ns/data", Type: ipam.Type, Space: "red"})
	sc.a.agent.DeleteNetwork("ns/data")

	sc.add(sc.a, sc.barePod(), onNetwork(one, "data", "blue"))

	assert.Contains(t, sc.mem.leases, Name("blue", onlyAddr))
}

func TestPodWaitsForANADThatIsRecreatedInAnotherSpaceWithinAnHour(t *testing.T) {
	for absence, wait := range map[time.Duration]time.Duration{time.Minute: 10 * time.Second, 2 * time.Hour: 0} {
		synctest.Test(t, func(t *testing.T) {
			a := New(configOf(NewMemory()))
			a.SetNetwork(Network{Name: one.Network, Type: ipam.Type})
			a.DeleteNetwork(one.Network)
			time.Sleep(absence)
			require.NoError(t, a.Resync(t.Context()))

			a.SetNetwork(Network{Name: one.Network, Type: ipam.Type, Space: "red"})
			start := time.Now()
			_, err := allocate(t.Context(), a, "pod", one)

			require.NoError(t, err)
			assert.Equal(t, wait, time.Since(start), "after %s", absence)
		})
	}
}
