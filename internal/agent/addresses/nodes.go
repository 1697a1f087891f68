// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package addresses

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/weftnet/weft/internal/cni/hostlink"
	"github.com/weftnet/weft/internal/cni/netconf"
	"github.com/weftnet/weft/internal/facts"
	"github.com/weftnet/weft/internal/host/kernel"
	"github.com/weftnet/weft/internal/ipam"
	"github.com/weftnet/weft/internal/ipam/lease"
	"github.com/weftnet/weft/internal/kube/informers"
	"github.com/weftnet/weft/internal/kube/rest"
)

// reuseTime lets pods that start together share one read.
const reuseTime = 2 * time.Second

// recent keeps a successful read for reuseTime.
type recent[T any] struct {
	read func(context.Context) (T, error)

	mu    sync.Mutex
	value T
	at    time.Time
}

func (r *recent[T]) get(ctx context.Context) (T, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if time.Since(r.at) < reuseTime {
		return r.value, nil
	}
	value, err := r.read(ctx)
	if err == nil {
		r.value = value
		r.at = time.Now()
	}
	return value, err
}

// nodeAddresses finds the addresses that nodes have on a network's segment.
type nodeAddresses struct {
	nad         func(namespace, name string) (*informers.NAD, bool)
	links       recent[[]kernel.Link]
	internalIPs recent[ipam.Set]
}

func newNodeAddresses(cluster *informers.Cluster, store *lease.API, namespace string, log *slog.Logger) *nodeAddresses {
	n := &nodeAddresses{nad: cluster.NAD}
	n.links.read = hostLinks
	n.internalIPs.read = func(ctx context.Context) (ipam.Set, error) {
		ips, err := store.NodeAddresses(ctx, cmp.Or(namespace, "kube-system"))
		if code := rest.Code(err); errors.Is(err, lease.ErrMissing) || code == http.StatusNotFound || code == http.StatusForbidden {
			log.WarnContext(ctx, "a pod may get the address of another node; apply deploy/ipam/rbac.yaml of this release", "error", err)
			return nil, nil
		}
		return ips, err
	}
	return n
}

func hostLinks(context.Context) ([]kernel.Link, error) {
	ns, err := kernel.OpenNetns("/proc/thread-self/ns/net")
	if err != nil {
		return nil, err
	}
	defer ns.Close()
	return ns.Links()
}

// on implements lease.Config.Avoid. A network shares the nodes' segment if this node has an address of its
// subnet there. Otherwise it only reuses their subnet.
func (n *nodeAddresses) on(ctx context.Context, network string, from ipam.Range) (ipam.Set, error) {
	links, err := n.links.get(ctx)
	if err != nil {
		return nil, fmt.Errorf("read the node's own addresses: %w", err)
	}
	if len(addressesIn(from, links)) == 0 {
		return nil, nil // saves parsing the NAD
	}
	namespace, name, _ := strings.Cut(network, "/")
	if nad, ok := n.nad(namespace, name); ok {
		links = segmentLinks(nad, links)
	}
	own := addressesIn(from, links)
	if len(own) == 0 {
		return nil, nil
	}
	others, err := n.internalIPs.get(ctx)
	if err != nil {
		return nil, fmt.Errorf("read the addresses of the other nodes: %w", err)
	}
	return ipam.NewSet(append(own, others...)...), nil
}

// addressesIn returns the links' addresses whose subnet overlaps that of a range.
func addressesIn(from ipam.Range, links []kernel.Link) (found []ipam.Interval) {
	for _, l := range links {
		for _, p := range l.Addrs {
			if p.Overlaps(from.Subnet) {
				found = append(found, ipam.Interval{First: p.Addr(), Last: p.Addr()})
			}
		}
	}
	return found
}

// segmentLinks returns the links that may be on a NAD's segment: its host link and those on top of that. If
// the NAD names no link, as with SR-IOV, any may be.
func segmentLinks(nad *informers.NAD, links []kernel.Link) []kernel.Link {
	name, tagged := hostLinkOf(nad, links)
	if name == "" {
		return links
	}
	i := slices.IndexFunc(links, func(l kernel.Link) bool { return l.Name == name || slices.Contains(l.AltNames, name) })
	if i < 0 {
		return nil
	}
	var found []kernel.Link
	if !tagged || links[i].Kind == "bridge" { // a bridge's own address can be in any of its VLANs
		found = append(found, links[i])
	}
	for _, l := range links {
		if slices.Contains(links[i].Uppers, l.Name) && tagged == (l.Kind == "vlan") {
			found = append(found, l)
		}
	}
	return found
}

// hostLinkOf returns the name of a NAD's host link or "", and whether the NAD adds a VLAN tag.
func hostLinkOf(nad *informers.NAD, links []kernel.Link) (name string, tagged bool) {
	network, err := netconf.ParseNetwork([]byte(nad.Config), "spec.config")
	if err != nil || len(network.Plugins) == 0 {
		return "", false
	}
	conf := network.Plugins[0].Settings()
	switch network.Plugins[0].LinkKey() {
	case facts.BridgeKey:
		name = cmp.Or(conf.Bridge, facts.DefaultBridge)
	case facts.MasterKey:
		name = conf.Master
	}
	if choice, err := hostlink.Parse(nad.Annotations[hostlink.Annotation]); err == nil {
		candidates := make([]hostlink.Link, len(links))
		for i, l := range links {
			candidates[i] = hostlink.Link{Name: l.Name, AltNames: l.AltNames, Addrs: l.Addrs}
		}
		name, _ = choice.Resolve(candidates) // the planner has reported an error
	}
	return name, conf.Tag() != 0
}
