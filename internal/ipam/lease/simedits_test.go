// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package lease

import (
	"maps"
	"net/netip"
	"slices"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/weftnet/weft/internal/ipam"
)

// watchLag is the longest time that an edit takes to reach a connected agent.
const watchLag = editDelay / 2

// edit changes the NAD. Each agent sees it at another time.
func (w *world) edit(change func(*Network)) {
	change(&w.network)
	w.edits++
	for _, n := range w.nodes {
		w.after(w.upTo(watchLag), func() { w.showNetwork(n) })
	}
}

func (w *world) rename(space string) { w.edit(func(n *Network) { n.Space = space }) }

func (w *world) showNetwork(n *simNode) {
	if n.agent == nil || n.partitioned || n.network.Type == w.network.Type && n.network.Space == w.network.Space {
		return
	}
	n.network = w.network
	n.agent.SetNetwork(n.network)
	if w.without == editWait {
		n.agent.networks[n.network.Name] = watchedNetwork{Network: n.network}
	}
}

// useHostLocal makes the NAD one that has always used host-local.
func (w *world) useHostLocal() {
	w.network.Type = ""
	for _, n := range w.nodes {
		w.showNetwork(n)
	}
}

// hostLocalPod starts a pod with the lowest address that is free on its node.
func (w *world) hostLocalPod(n *simNode, pod Reference) *sandbox {
	addr := w.ranges.Ranges[0].Usable[0].First
	for slices.ContainsFunc(w.sandboxes, func(s *sandbox) bool { return s.node == n && slices.Contains(s.addrs, addr) }) {
		addr = addr.Next()
	}
	s := w.newSandbox(n, pod)
	r := outside(request(), addr)
	r.Interface = "net1"
	r.Tokens = []string{w.id()}
	s.foreign = true
	s.addrs = []netip.Addr{addr}
	s.requests = []ipam.Request{r}
	s.results = []ipam.Result{{Addresses: []ipam.Address{{Address: netip.PrefixFrom(addr, 16)}}}}
	n.records[s.Record] = s
	n.changed(s.Record)
	return s
}

// leaveHostLocal switches the NAD to weft-ipam during a rollout. All agents must be running.
func (w *world) leaveHostLocal() {
	w.useHostLocal()
	w.run(time.Second)
	for i := range 12 {
		if i == 6 {
			w.edit(func(n *Network) { n.Type = ipam.Type })
		}
		if n := w.nodes[w.rng.IntN(len(w.nodes))]; n.network.Type == "" {
			w.hostLocalPod(n, w.barePod())
		} else {
			w.startAdd(n, w.barePod(), lowest(w.ranges))
		}
		w.run(w.upTo(time.Second))
	}
	w.run(editDelay)
}

// restoreClaims replaces all claims as a restore from backup does: they lose their UIDs and owners. If
// the backup has no leases, those without a holder are lost.
func (w *world) restoreClaims(withLeases bool) {
	for _, key := range slices.Sorted(maps.Keys(w.mem.claims)) {
		c := w.mem.claims[key]
		old := *c.reference()
		c.OwnerReferences = nil
		w.mem.stamp(&c.ObjectMeta, true)
		w.mem.claims[key] = c
		for name, ref := range w.delivered {
			if ref == old {
				w.delivered[name] = *c.reference()
			}
		}
	}
	for name, l := range w.mem.leases {
		if !withLeases && len(l.Spec.Holders) == 0 {
			delete(w.mem.leases, name)
			delete(w.delivered, name)
		}
	}
}

// deployed returns the pod of a Deployment's next revision.
func (w *world) deployed(name string) Reference {
	return w.newPod("", metav1.OwnerReference{Kind: "ReplicaSet", Name: name, UID: types.UID(w.id())})
}

// outside adds a request for an address that is not in the network's ranges.
func outside(r ipam.Request, addr netip.Addr) ipam.Request {
	r.Ranges = append(slices.Clone(r.Ranges), ipam.OutsideRange(netip.PrefixFrom(addr, 16)))
	return r
}
