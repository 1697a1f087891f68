// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package lease

import (
	"context"
	"net/netip"
	"time"

	"github.com/weftnet/weft/internal/ipam"
	"github.com/weftnet/weft/internal/wake"
)

// These helpers serve the tests that need one Allocator with real goroutines, and no scene.

// configOf configures node a, whose journal has every token.
func configOf(store Store) Config {
	return Config{
		Store:   store,
		Node:    "a",
		Journal: func() (string, error) { return "journal", nil },
		Check:   func(Holder, netip.Addr) (ipam.TokenState, error) { return ipam.TokenLive, nil },
	}
}

// useOf returns the record of a pod whose net1 got onlyAddr for a request with one range.
func useOf(pod string, r ipam.Request) Use {
	r.Interface = "net1"
	r.Tokens = []string{pod}
	return Use{
		Record: pod, Container: pod, Pod: Reference{Namespace: "ns", Name: pod, UID: pod},
		Request: r,
		Result:  ipam.Result{Addresses: []ipam.Address{r.Ranges[0].Address(onlyAddr)}},
	}
}

// allocate returns the address that a pod gets for a request with one range.
func allocate(ctx context.Context, a *Allocator, pod string, r ipam.Request) (string, error) {
	u := useOf(pod, r)
	results, err := a.Allocate(ctx, u.Owner, []ipam.Request{u.Request})
	if err != nil {
		return "", err
	}
	return results[0].Addresses[0].Address.Addr().String(), nil
}

// faultyStore calls fault before the requests of one kind. An error fails the request.
type faultyStore struct {
	Store

	verb  string
	fault func(context.Context) error
}

func failing(store Store, verb string, err error) faultyStore {
	return faultyStore{store, verb, func(context.Context) error { return err }}
}

func delaying(store Store, verb string, d time.Duration) faultyStore {
	return faultyStore{store, verb, func(ctx context.Context) error {
		wake.Pause(ctx, d)
		return ctx.Err()
	}}
}

func (s faultyStore) check(ctx context.Context, verb string) error {
	if verb != s.verb {
		return nil
	}
	return s.fault(ctx)
}

func (s faultyStore) Create(ctx context.Context, l *Lease) (*Lease, error) {
	if err := s.check(ctx, "create"); err != nil {
		return nil, err
	}
	return s.Store.Create(ctx, l)
}

func (s faultyStore) Get(ctx context.Context, name string) (*Lease, error) {
	if err := s.check(ctx, "get"); err != nil {
		return nil, err
	}
	return s.Store.Get(ctx, name)
}

func (s faultyStore) Delete(ctx context.Context, l *Lease) error {
	if err := s.check(ctx, "delete"); err != nil {
		return err
	}
	return s.Store.Delete(ctx, l)
}

func (s faultyStore) Block(ctx context.Context, space string, addr netip.Addr) ([]netip.Addr, string, error) {
	if err := s.check(ctx, "list block"); err != nil {
		return nil, "", err
	}
	return s.Store.Block(ctx, space, addr)
}

func (s faultyStore) Spaces(ctx context.Context, network, current string) ([]string, error) {
	if err := s.check(ctx, "list spaces"); err != nil {
		return nil, err
	}
	return s.Store.Spaces(ctx, network, current)
}

func (s faultyStore) Claims(ctx context.Context, workload Reference) ([]Claim, error) {
	if err := s.check(ctx, "list claims"); err != nil {
		return nil, err
	}
	return s.Store.Claims(ctx, workload)
}

// keptBy returns a lease of onlyAddr without holders.
func keptBy(claim string) *Lease {
	l := Object("", one.Network, onlyAddr)
	l.Spec.Claim = &Reference{Namespace: "ns", Name: claim}
	return l
}
