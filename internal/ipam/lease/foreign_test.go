// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package lease

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/weftnet/weft/internal/ipam"
)

// prober allocates the lowest address of a range and declines it.
type prober struct {
	t      *testing.T
	store  *Memory
	subnet string
	serial int
}

// decline uses a new Allocator each time, so only the store remembers earlier conflicts.
func (p *prober) decline(mac string) (netip.Addr, error) {
	p.t.Helper()
	a := New(Config{
		Store:   p.store,
		Node:    "node",
		Journal: func() (string, error) { return "journal", nil },
		Check:   func(Holder, netip.Addr) (ipam.TokenState, error) { return ipam.TokenLive, nil },
	})
	c, err := ipam.Parse([]byte(`{"ipam":{"order":"lowest","range":"`+p.subnet+`"}}`), nil)
	if err != nil {
		p.t.Fatal(err)
	}
	r, _ := c.Request(nil, nil)
	p.serial++
	r.Tokens = []string{fmt.Sprint(p.serial)}
	got, err := a.Allocate(p.t.Context(), Owner{Record: r.Tokens[0], Pod: Reference{Namespace: "ns", Name: "pod"}}, []ipam.Request{r})
	if err != nil {
		p.t.Fatal(err)
	}
	addr := got[0].Addresses[0].Address.Addr()
	return addr, a.Decline(p.t.Context(), &r, []ipam.Conflict{{Address: addr, MAC: mac}})
}

func (p *prober) sweep() []*Lease {
	p.t.Helper()
	all, _ := p.store.List(p.t.Context(), "")
	c := &Collector{store: p.store, sched: goroutines{}, reclaimed: func(*Lease, Cause) {}}
	if err := c.Sweep(p.t.Context(), all, p.store); err != nil {
		p.t.Fatal(err)
	}
	all, _ = p.store.List(p.t.Context(), "")
	return all
}

func TestForeignLeaseExpires(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := &prober{t: t, store: NewMemory(), subnet: "10.0.0.0/24"}
		for _, want := range []string{"10.0.0.1", "10.0.0.2"} {
			if addr, err := p.decline("02:00:00:00:00:01"); addr.String() != want || err != nil {
				t.Fatalf("got %s, %v; want %s", addr, err, want)
			}
		}
		time.Sleep(foreignTime - time.Second)
		kept := p.sweep()
		if len(kept) != 2 || len(kept[0].Spec.Holders) > 0 {
			t.Fatalf("got %+v, want two leases without holders", kept)
		}
		if why, _ := Reason(t.Context(), p.store, kept[0]); !strings.Contains(why, "02:00:00:00:00:01") {
			t.Errorf("got the reason %q, want the MAC", why)
		}
		time.Sleep(time.Second)
		if left := p.sweep(); len(left) > 0 {
			t.Errorf("%d leases outlived their expiry", len(left))
		}
	})
}

func TestForeignLeasesAreBounded(t *testing.T) {
	for name, c := range map[string]struct {
		subnet      string
		hosts, want int
		message     string
	}{
		"one host":                {"10.0.0.0/24", 1, maxForeignPerMAC, "proxy ARP"},
		"one host, small range":   {"10.0.0.0/29", 1, 3, "proxy ARP"},
		"one answer":              {"10.0.0.0/30", 1, 1, "ipam.exclude"},
		"two routers":             {"10.0.0.0/24", 2, 2 * maxForeignPerMAC, "proxy ARP"},
		"few hosts, small range":  {"10.0.0.0/28", 3, 7, "ipam.exclude"},
		"many hosts":              {"10.0.0.0/22", 1000, maxForeign, "ipam.exclude"},
		"many hosts, small range": {"10.0.0.0/28", 1000, 7, "ipam.exclude"},
	} {
		t.Run(name, func(t *testing.T) {
			p := &prober{t: t, store: NewMemory(), subnet: c.subnet}
			for i := range c.want {
				if _, err := p.decline(fmt.Sprint(i % c.hosts)); err != nil {
					t.Fatalf("conflict %d: %v", i+1, err)
				}
			}
			_, err := p.decline("0")
			if all, _ := p.store.List(t.Context(), foreignHost); err == nil || !strings.Contains(err.Error(), c.message) || len(all) != c.want {
				t.Errorf("got %d foreign leases and %v; want %d and %q", len(all), err, c.want, c.message)
			}
		})
	}
}

func TestClaimKeepsOnlyAnAddressThatItsPodHasHad(t *testing.T) {
	sc := newScene(t)
	r := sticky(lowest(sparse))
	first := sc.add(sc.a, sc.replica("web-0"), r)
	sc.wantAddress("10.1.0.1", first)

	if err := sc.decline(first); err != nil {
		t.Fatal(err)
	}
	sc.stop(first)

	s := sc.add(sc.b, sc.replica("web-0"), r)
	sc.wantAddress("10.1.0.2", s)
	sc.stop(s)

	later := sc.add(sc.a, sc.replica("web-0"), r)
	sc.wantAddress("10.1.0.2", later)

	if err := sc.decline(later); err == nil || !strings.Contains(err.Error(), "IPAMClaim ns/web-0.net1 keeps 10.1.0.2") {
		t.Errorf("got %v, want the claim to keep its address", err)
	}
}

// setAside leaves a foreign lease for the address that a request gets.
func (sc scene) setAside(r ipam.Request) {
	sc.t.Helper()
	s := sc.add(sc.a, sc.barePod(), r)
	require.NoError(sc.t, sc.decline(s))
	sc.stop(s)
}

func TestOnlyTheAddressThatWasPickedForAPodIsSetAside(t *testing.T) {
	sc := newScene(t)
	requested := sc.add(sc.a, sc.barePod(), asking(one, onlyAddr))
	other := sc.add(sc.a, sc.barePod(), sparse)
	other.addrs = requested.addrs

	assert.ErrorContains(t, sc.decline(other), "10.0.0.1")
	assert.ErrorContains(t, sc.decline(requested), "10.0.0.1")

	for _, l := range sc.mem.leases {
		assert.Len(t, l.Spec.Holders, 1, l.Spec.Address)
	}
}

func TestAddressIsSetAsideAlsoAfterARestartOfTheAgent(t *testing.T) {
	sc := newScene(t)
	s := sc.add(sc.a, sc.barePod(), one)
	sc.restartAgent(sc.a)

	require.NoError(t, sc.decline(s))

	sc.stop(s)
	sc.wantAddError(ErrFull, sc.b, sc.barePod(), one)
}

func TestLimitCountsOnlyTheCurrentForeignLeasesOfTheRange(t *testing.T) {
	for name, tt := range map[string]struct {
		earlier ipam.Request
		age     time.Duration
	}{
		"another space": {onNetwork(pair, "red", "red"), 0},
		"another range": {sparse, 0},
		"expired":       {pair, foreignTime},
	} {
		t.Run(name, func(t *testing.T) {
			sc := newScene(t)
			sc.setAside(tt.earlier)
			sc.run(tt.age)

			s := sc.add(sc.a, sc.barePod(), pair) // which has room for one foreign lease

			assert.NoError(t, sc.decline(s))
		})
	}
}

// The next probe decides whether the host is still there.
func TestPodCanRequestAnAddressThatWasSetAside(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := &prober{t: t, store: NewMemory(), subnet: "10.0.0.0/24"}
		addr, err := p.decline("02:00:00:00:00:01")
		require.NoError(t, err)

		got, err := allocate(t.Context(), New(configOf(p.store)), "pod", asking(pair, addr))

		require.NoError(t, err)
		assert.Equal(t, addr.String(), got)
		assert.Empty(t, p.sweep(), "like any other lease, it ends with its pod and its node")
	})
}

func TestPodWaitsWhileAnotherHostHasTheAddressOfItsClaim(t *testing.T) {
	sc := newScene(t)
	sc.setAside(one)
	sc.newClaim("fixed", "10.0.0.1/24")

	s := sc.wantAddError(ErrInUse, sc.a, sc.barePod(), withClaim(pair, "fixed"))

	assert.ErrorContains(t, s.err, "02:00:00:00:00:01")
}

func TestFirstAddressOfAClaimIsSetAsideAlsoAfterARepair(t *testing.T) {
	sc := newScene(t)
	s := sc.add(sc.a, sc.replica("web-0"), sticky(one))
	sc.deleteLeases()
	sc.wantLeasesAfter(time.Second, 1)

	assert.NoError(t, sc.decline(s))
}
