// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package lease

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/weftnet/weft/internal/ipam"
	"github.com/weftnet/weft/internal/tenant"
)

const (
	// editDelay is how long a network gives out no address after its IPAM plugin or space has changed.
	// In that time, every agent sees the edit and leases the addresses of its running pods.
	editDelay = 10 * time.Second
	// planTime is how long an ADD that was planned before an edit may take. The kubelet ends one after 4 minutes.
	planTime = 5 * time.Minute
	// memoryTime is how long a node remembers a deleted network, and a network's former and other spaces.
	memoryTime = time.Hour
)

// Network is the part of a NAD that decides where its addresses are leased.
type Network struct {
	Name    string // namespace/name
	CNIName string
	// Type is ipam.Type or ipam.TypeWhereabouts. It and the fields below are empty for another IPAM
	// plugin, for an invalid configuration, and if a file on the nodes may set the space.
	Type   string
	Space  string
	Ranges []ipam.Range
	Static []ipam.Address
	// Keeps is false if the network is known to keep no address in an IPAMClaim.
	Keeps  bool
	Sticky bool
	Rules  tenant.Rules // set only by the operator
	// Segment is equal for networks that are known to be on one layer 2 segment.
	Segment string
	// ByNode is the configuration if it depends on node labels.
	ByNode *ipam.Config
}

// RangesOn returns the ranges of a node with the given labels, or none if its pods cannot use the network.
func (n Network) RangesOn(labels map[string]string) []ipam.Range {
	if n.ByNode == nil {
		return n.Ranges
	}
	own, err := n.ByNode.ForNode(labels)
	if err != nil {
		return nil
	}
	return own.Ranges
}

// ParseNetwork reads the spec.config of the NAD namespace/name.
func ParseNetwork(name, config string) Network {
	all, err := ipam.ParseNetwork([]byte(config), nil)
	if err != nil || len(all) != 1 {
		return Network{Name: name}
	}
	c := all[0]
	readsNodeFile := c.Path != "" || c.Type != ipam.Type // which may set any key that the NAD omits
	if c.Space == "" && readsNodeFile {
		return Network{Name: name}
	}
	var named struct{ Name string }
	_ = json.Unmarshal([]byte(config), &named) // the name is optional
	_, base, _ := strings.Cut(name, "/")
	keeps := c.Sticky || readsNodeFile || strings.Contains(strings.ToLower(config), "allowpersistentips")
	n := Network{Name: name, CNIName: cmp.Or(named.Name, base), Type: c.Type, Space: c.Space, Ranges: c.Ranges, Static: c.Static, Keeps: keeps, Sticky: c.Sticky}
	if len(c.Selectors()) > 0 {
		n.ByNode = c
	}
	return n
}

// watchedNetwork is the last version of a NAD that the node has seen.
type watchedNetwork struct {
	Network

	edited  time.Time // when the type or space last changed
	former  string    // the space before that edit
	deleted time.Time // the entry stays for a while, because recreating a NAD is an edit too
}

// SetNetwork reports the current version of a NAD. From then on, all leases of the network are created
// in its space, including those of running pods that got their addresses in another way.
func (a *Allocator) SetNetwork(n Network) {
	a.mu.Lock()
	defer a.mu.Unlock()
	now := a.sched.now()
	old, seen := a.networks[n.Name]
	next := watchedNetwork{Network: n, edited: old.edited, former: old.former}
	leased := n.Type != ""
	moved := leased && (n.Type != old.Type || n.Space != old.Space)
	staticChanged := leased && !slices.Equal(n.Static, old.Static)
	if seen && moved {
		next.edited = now
		next.former = old.Space
		a.editedAt = now
		delete(a.spaces, n.Name)
	}
	a.networks[n.Name] = next
	if seen && n.Sticky && !old.Sticky {
		a.editedAt = now
		a.healer.restoreIn(restoreDelay)
	}
	if moved || staticChanged {
		a.healer.restoreIn(restoreDelay)
	}
}

// DeleteNetwork reports that a NAD was deleted.
func (a *Allocator) DeleteNetwork(name string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if n, ok := a.networks[name]; ok {
		n.deleted = a.sched.now()
		a.networks[name] = n
	}
}

// forgetNetworks drops long-deleted networks.
func (a *Allocator) forgetNetworks() {
	a.mu.Lock()
	defer a.mu.Unlock()
	now := a.sched.now()
	maps.DeleteFunc(a.spaces, func(name string, _ *spaceList) bool { return !a.networks[name].deleted.IsZero() })
	maps.DeleteFunc(a.networks, func(_ string, n watchedNetwork) bool { return !n.deleted.IsZero() && now.Sub(n.deleted) > memoryTime })
}

// network returns what the node knows of a NAD.
func (a *Allocator) network(name string) Network {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.networks[name].Network
}

// apart returns the second network, and whether the two are known to be on different segments.
func (a *Allocator) apart(first, second string) (Network, bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	x, y := a.networks[first], a.networks[second]
	return y.Network, x.Segment != "" && y.Segment != "" && x.Segment != y.Segment
}

// currentSpace returns the space in which a request's addresses belong now. The caller holds mu.
func (a *Allocator) currentSpace(r *ipam.Request) string {
	if n := a.networks[r.Network]; n.Type != "" && n.deleted.IsZero() {
		return n.Space
	}
	return r.Space
}

// lastEdit returns the time of the latest edit of the requests' networks. The caller holds mu.
func (a *Allocator) lastEdit(requests []ipam.Request) (last time.Time) {
	for i := range requests {
		if edited := a.networks[requests[i].Network].edited; edited.After(last) {
			last = edited
		}
	}
	return last
}

// awaitEdits waits until editDelay has passed since the last edit of the requests' networks. It returns
// the requests in their current spaces, and the time of that edit.
func (a *Allocator) awaitEdits(ctx context.Context, requests []ipam.Request) ([]ipam.Request, time.Time, error) {
	requests = slices.Clone(requests)
	for {
		a.mu.Lock()
		edited := a.lastEdit(requests)
		for i := range requests {
			requests[i].Space = a.currentSpace(&requests[i])
		}
		a.mu.Unlock()
		left := edited.Add(editDelay).Sub(a.sched.now())
		if left <= 0 {
			return requests, edited, nil
		}
		if !a.sched.pause(ctx, left) {
			return nil, edited, fmt.Errorf("wait until all nodes have seen the edit of a network: %w", ctx.Err())
		}
	}
}

// checkEdits fails if a network was edited again. Other nodes may then have missed the new leases.
func (a *Allocator) checkEdits(requests []ipam.Request, edited time.Time) error {
	a.mu.Lock()
	defer a.mu.Unlock()
	if !a.lastEdit(requests).Equal(edited) {
		return errors.New("a network's ipam.type or network_name was changed during the allocation")
	}
	return nil
}
