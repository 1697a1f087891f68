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
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/weftnet/weft/internal/ipam"
)

const (
	// editDelay is how long a network gives out no address after its IPAM plugin or space has changed.
	// In that time, every agent sees the edit and leases the addresses of its running pods.
	editDelay = 10 * time.Second
	// protectDelay batches the changes of records that follow an edit.
	protectDelay = 250 * time.Millisecond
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
	// Segment is equal for networks that are known to be on one layer 2 segment.
	Segment string
}

// ParseNetwork reads the spec.config of the NAD namespace/name.
func ParseNetwork(name, config string) Network {
	all, err := ipam.ParseNetwork([]byte(config), nil)
	if err != nil || len(all) != 1 {
		return Network{Name: name}
	}
	c := all[0]
	if c.Space == "" && (c.Path != "" || c.Type != ipam.Type) {
		return Network{Name: name}
	}
	var named struct{ Name string }
	_ = json.Unmarshal([]byte(config), &named) // the name is optional
	_, base, _ := strings.Cut(name, "/")
	return Network{Name: name, CNIName: cmp.Or(named.Name, base), Type: c.Type, Space: c.Space, Ranges: c.Ranges, Static: c.Static}
}

// watchedNetwork is the last version of a NAD that the node has seen.
type watchedNetwork struct {
	Network

	edited  time.Time // when the type or space last changed
	deleted time.Time // the entry stays for a while, because recreating a NAD is an edit too
}

// SetNetwork reports the current version of a NAD. From then on, all leases of the network are created
// in its space, including those of running pods that got their addresses in another way.
func (a *Allocator) SetNetwork(n Network) {
	a.mu.Lock()
	defer a.mu.Unlock()
	now := a.sched.now()
	old, seen := a.networks[n.Name]
	next := watchedNetwork{Network: n, edited: old.edited}
	if seen && n.Type != "" && (n.Type != old.Type || n.Space != old.Space) {
		next.edited, a.editedAt = now, now
		delete(a.spaces, n.Name)
	}
	a.networks[n.Name] = next
	if n.Type != "" && (n.Type != old.Type || n.Space != old.Space || !slices.Equal(n.Static, old.Static)) {
		a.protectSoon()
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

// forgetNetworks drops long-deleted networks, and the other spaces of all, which may be empty by now.
// The caller holds mu.
func (a *Allocator) forgetNetworks() {
	now := a.sched.now()
	maps.DeleteFunc(a.spaces, func(name string, s *spaceList) bool { return len(s.others) > 0 || !a.networks[name].deleted.IsZero() })
	maps.DeleteFunc(a.networks, func(_ string, n watchedNetwork) bool { return !n.deleted.IsZero() && now.Sub(n.deleted) > listInterval })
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

// spaceList holds the spaces, other than the current one, in which a network has leases.
type spaceList struct {
	current string
	loaded  chan struct{}
	others  []string
	err     error
}

// otherSpaces asks once per network and edit. Concurrent calls share the request.
func (a *Allocator) otherSpaces(ctx context.Context, r *ipam.Request) ([]string, error) {
	for {
		a.mu.Lock()
		list := a.spaces[r.Network]
		if list == nil || list.current != r.Space || list.err != nil {
			list = &spaceList{current: r.Space, loaded: make(chan struct{})}
			a.spaces[r.Network] = list
			a.mu.Unlock()
			others, err := a.cfg.Store.Spaces(ctx, r.Network, r.Space)
			a.mu.Lock()
			list.others, list.err = others, err
			a.mu.Unlock()
			close(list.loaded)
			return others, err
		}
		a.mu.Unlock()
		if !a.sched.await(ctx, list.loaded) {
			return nil, fmt.Errorf("list addressleases: %w", ctx.Err())
		}
		if list.err == nil {
			return list.others, nil
		}
	}
}

// checkOtherSpaces returns ErrInUse if the assignment's network leased addr to someone else under an earlier
// network_name. That protects the pods of a node whose agent has not seen the edit.
func (a *Allocator) checkOtherSpaces(ctx context.Context, s *assignment, addr netip.Addr) error {
	spaces, err := a.otherSpaces(ctx, s.request)
	if err != nil {
		return err
	}
	for _, space := range spaces {
		l, err := a.cfg.Store.Get(ctx, Name(space, addr))
		if err == nil && l.Spec.Network == s.request.Network {
			_, err = a.admit(ctx, s, l)
		}
		if err != nil && !errors.Is(err, ErrMissing) {
			return err
		}
	}
	return nil
}

// checkKept returns ErrClaim unless the assignment's claim leased addr under an earlier network_name. Only
// a lease lets a claim keep an address that has left the range.
func (a *Allocator) checkKept(ctx context.Context, s *assignment, addr netip.Addr) error {
	spaces, err := a.otherSpaces(ctx, s.request)
	if err != nil {
		return err
	}
	for _, space := range spaces {
		switch l, err := a.cfg.Store.Get(ctx, Name(space, addr)); {
		case err == nil && l.Spec.Network == s.request.Network && sameClaim(l.Spec.Claim, s.claim):
			return nil
		case err != nil && !errors.Is(err, ErrMissing):
			return err
		}
	}
	return fmt.Errorf("%w %s: its address %s has no lease and is excluded from range %s; delete the claim to get a new address",
		ErrClaim, s.claim, addr, s.from.Subnet)
}
