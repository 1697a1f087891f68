// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package lease

import (
	"cmp"
	"net/netip"
	"testing"
	"time"

	"github.com/weftnet/weft/internal/ipam"
)

// settle waits until every agent has seen an edit and gives out addresses again.
func (sc scene) settle() { sc.run(watchLag + editDelay) }

func (sc scene) gets(want string, n *simNode, pod Reference, r ipam.Request) *sandbox {
	sc.t.Helper()
	s := sc.add(n, pod, r)
	if s.addrs[0].String() != want {
		sc.t.Fatalf("pod %s has %s, want %s", pod, s.addrs, want)
	}
	return s
}

func TestRunningPodsFollowNetworkName(t *testing.T) {
	w := newScene(t)
	r := lowest(sparse)
	old := w.gets("10.1.0.1", w.a, w.barePod(), r)
	w.rename("red")
	w.settle()
	// Another NAD in the new space knows nothing of the old one.
	neighbour := r
	neighbour.Network = "other/net"
	neighbour.Space = "red"
	w.gets("10.1.0.2", w.b, w.barePod(), neighbour)
	w.del(old)
	w.leasesAfter(time.Second, 1)
}

func TestNetworkNameChangesWhileAgentsAreDown(t *testing.T) {
	w := newScene(t)
	r := lowest(sparse)
	old := w.gets("10.1.0.1", w.a, w.barePod(), r)
	w.a.stopAgent()
	w.b.stopAgent()
	w.rename("red")
	w.startAgent(w.b)
	w.gets("10.1.0.2", w.b, w.barePod(), r)
	w.addWants(ErrInUse, w.b, w.barePod(), asking(r, old.addrs[0]))

	// A separate segment may use the address, which is the purpose of network_name.
	separate := r
	separate.Network = "ns/separate"
	separate.Space = "blue"
	w.sandboxes = w.sandboxes[1:]
	w.gets("10.1.0.1", w.b, w.barePod(), separate)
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
	w := newScene(t)
	r := lowest(sparse)
	w.stop(w.gets("10.1.0.1", w.a, w.replica("web-0"), sticky(r)))
	w.gets("10.1.0.2", w.a, w.barePod(), r)
	twin := w.twin("red", "br1") // it never had a lease without the name
	w.gets("10.1.0.3", w.b, w.barePod(), twin)
	w.gets("10.1.0.4", w.a, w.barePod(), r)
	for range 10 { // the world fails the test on a duplicate
		first := w.startAdd(w.a, w.barePod(), r)
		second := w.startAdd(w.b, w.barePod(), twin)
		if err := cmp.Or(w.wait(first).err, w.wait(second).err); err != nil {
			t.Fatal(err)
		}
	}
	w.leasesAfter(time.Minute, 24)

	w.rename("red") // no operator leases the idle claim's address there
	w.settle()
	if got := w.add(w.nodes[2], w.barePod(), twin).addrs[0]; got.String() == "10.1.0.1" {
		t.Errorf("got %s of the other NAD's claim", got)
	}
}

func TestSeparateSegmentsReuseASubnet(t *testing.T) {
	for _, c := range []struct{ space, segment string }{{"", "br2"}, {"blue", "br1"}} {
		w := newScene(t)
		w.rename(c.space)
		w.run(2 * memoryTime)
		w.gets("10.1.0.1", w.a, w.barePod(), lowest(sparse))
		w.sandboxes[0].addrs = nil // the world has one segment
		w.gets("10.1.0.1", w.b, w.barePod(), w.twin("red", c.segment))
	}
}

func TestEditDuringAllocationFailsIt(t *testing.T) {
	w := newScene(t)
	s := w.startAdd(w.a, w.barePod(), one)
	w.run(latency / 4)
	w.network.Space = "red"
	w.showNetwork(w.a)
	if w.wait(s).err == nil {
		t.Error("the pod got an address in a space that other nodes may no longer check")
	}
	w.leasesAfter(time.Second, 0)
}

func TestRecreatedNADCountsAsEdited(t *testing.T) {
	w := newScene(t)
	for space, wait := range map[string]time.Duration{"": 0, "red": editDelay} {
		a := newAllocator(Config{}, w)
		a.SetNetwork(w.network)
		a.DeleteNetwork(w.network.Name)
		a.SetNetwork(Network{Name: w.network.Name, Type: ipam.Type, Space: space})
		if got := max(0, a.lastEdit([]ipam.Request{one}).Add(editDelay).Sub(w.now())); got != wait {
			t.Errorf("recreated in space %q: pods wait %s, want %s", space, got, wait)
		}
	}
}

func TestSwitchFromHostLocal(t *testing.T) {
	w := newScene(t)
	r := lowest(sparse)
	w.ranges = sparse
	w.useHostLocal()
	first := w.hostLocalPod(w.a, w.barePod())
	twin := w.hostLocalPod(w.b, w.barePod()) // both have 10.1.0.1
	w.leasesAfter(2*time.Hour, 0)
	w.edit(func(n *Network) { n.Type = ipam.Type })
	w.run(watchLag)
	w.hostLocalPod(w.b, w.barePod()) // planned before the edit
	w.gets("10.1.0.3", w.nodes[2], w.barePod(), r)
	w.del(first)
	w.run(time.Minute)
	w.gets("10.1.0.4", w.a, w.barePod(), r)
	w.del(twin)
	w.run(time.Minute)
	w.gets("10.1.0.1", w.a, w.barePod(), r)
	if len(w.conflicts) > 0 {
		t.Errorf("conflicts %v, want none", w.conflicts)
	}
}

func TestStartingAgentAvoidsItsPodsAddresses(t *testing.T) {
	w := newScene(t)
	w.ranges = sparse
	w.useHostLocal()
	w.hostLocalPod(w.a, w.barePod())
	w.a.stopAgent()
	w.edit(func(n *Network) { n.Type = ipam.Type })
	w.inject("list", loseRequest, 3)
	w.startAgent(w.a)
	w.gets("10.1.0.2", w.a, w.barePod(), lowest(sparse))
}

func TestAddressesOfEveryPodGetNoLease(t *testing.T) {
	w := newScene(t)
	w.ranges = one
	w.useHostLocal()
	w.hostLocalPod(w.a, w.barePod())
	w.edit(func(n *Network) {
		n.Type = ipam.Type
		n.Static = []ipam.Address{{Address: netip.PrefixFrom(onlyAddr, 16)}}
	})
	w.leasesAfter(time.Minute, 0)
}

func TestNodeNeverPicksAddressThatItHolds(t *testing.T) {
	w := newScene(t)
	r := lowest(sparse)
	first := w.gets("10.1.0.1", w.a, w.barePod(), r)
	w.add(w.a, w.barePod(), request("fd00::1-fd00::9/64"))
	w.run(time.Minute)
	clear(w.mem.leases)
	w.gets("10.1.0.2", w.a, w.barePod(), r)
	w.addWants(ErrInUse, w.a, w.barePod(), asking(r, first.addrs[0]))
	w.leasesAfter(2*time.Second, 3) // although no watch has shown the loss
}

func TestFirstAddressesOfNetworkShareOneList(t *testing.T) {
	w := newScene(t)
	r := sparse
	r.Network = "ns/new"
	w.add(w.a, w.barePod(), r, r, r)
	w.sent("the first three addresses", 4, 4)
	w.add(w.a, w.barePod(), r)
	w.sent("the next", 1, 1)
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
