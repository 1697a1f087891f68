// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package lease

import (
	"context"
	"net/netip"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/weftnet/weft/internal/ipam"
)

func (sc scene) rebootWithoutRecords() {
	sc.powerOff(sc.a)
	sc.wipe(sc.a)
	sc.powerOn(sc.a)
}

func TestPodGetsItsAddressesBackAfterARebootWithoutRecords(t *testing.T) {
	for name, r := range map[string]ipam.Request{
		"picked": sparse, "dual-stack": dual, "sticky": sticky(sparse), "requested": asking(pair, onlyAddr), "full range": one,
	} {
		t.Run(name, func(t *testing.T) {
			sc := newScene(t)
			pod := sc.replica("web-0")
			first := sc.add(sc.a, pod, r)

			for range 3 {
				sc.rebootWithoutRecords()
				sc.wantSameAddresses(first, sc.add(sc.a, pod, r)) // before the agent has listed its leases
				assert.Equal(t, len(r.Ranges), sc.a.agent.Stats().Held)
				sc.wantLeasesAfter(time.Minute, len(r.Ranges))
			}
		})
	}
}

func TestStickyAddressReturnsUnderAnotherInterfaceName(t *testing.T) {
	sc := newScene(t)
	pod := sc.replica("web-0")
	plugged := sticky(sparse)
	plugged.Interface = "net7"
	first := sc.add(sc.a, pod, plugged)

	sc.rebootWithoutRecords()

	sc.wantSameAddresses(first, sc.add(sc.a, pod, sticky(sparse)))
}

func TestAddressThatAPodDoesNotTakeBackIsReleased(t *testing.T) {
	sc := newScene(t)
	pod := sc.barePod()
	sc.add(sc.a, pod, one)

	sc.rebootWithoutRecords()
	sc.wantLeasesAfter(time.Hour, 1)

	sc.add(sc.a, pod, sparse) // the range was edited
	sc.wantLeasesAfter(time.Minute, 1)
}

func TestLeaseStaysWithoutProofOfAReboot(t *testing.T) {
	for name, c := range map[string]struct {
		firstBoot string
		between   func(scene)
	}{
		"the directory is lost":              {"first", func(sc scene) { sc.wipe(sc.a) }},
		"only the journal's ID changes":      {"first", func(sc scene) { sc.a.journal = sc.id() }},
		"0.10.0 ran earlier in this boot":    {"", func(sc scene) { sc.wipe(sc.a); sc.a.boot = "first" }},
		"the node was rolled back to 0.10.0": {"first", func(sc scene) { sc.wipe(sc.a); sc.a.boot = "" }},
	} {
		t.Run(name, func(t *testing.T) {
			sc := newScene(t)
			pod := sc.barePod()
			sc.a.boot = c.firstBoot
			sc.add(sc.a, pod, one)

			c.between(sc)

			sc.wantAddError(ErrFull, sc.a, pod, one)
			sc.add(sc.a, pod, sparse)
			sc.wantLeasesAfter(time.Hour, 2)
		})
	}
}

func TestNamesakeInheritsNoAddress(t *testing.T) {
	sc := newScene(t)
	sc.add(sc.a, sc.replica("web-0"), one)

	sc.rebootWithoutRecords()

	sc.wantAddError(ErrFull, sc.a, sc.replica("web-0"), one)
}

func TestOnlyTheFirstADDWaitsForAListThatNeverComes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := New(configOf(NewMemory()))
		a.AwaitList()
		start := time.Now()
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()

		for _, pod := range []string{"first", "second"} {
			_, err := allocate(ctx, a, pod, pair)
			require.NoError(t, err)
		}

		assert.Equal(t, firstListWait, time.Since(start))
	})
}

func TestEachInterfaceGetsItsOwnAddressBackAfterAReboot(t *testing.T) {
	sc := newScene(t)
	pod := sc.barePod()
	first := sc.add(sc.a, pod, sparse, sparse)

	sc.rebootWithoutRecords()

	sc.wantSameAddresses(first, sc.add(sc.a, pod, sparse, sparse))
}

func TestAddressOfAFormerSpaceIsNotInherited(t *testing.T) {
	sc := newScene(t)
	pod := sc.barePod()
	sc.add(sc.a, pod, onNetwork(asking(pair, onlyAddr.Next()), "red", "red"))

	sc.rebootWithoutRecords()

	sc.wantAddress("10.0.0.1", sc.add(sc.a, pod, lowest(pair)))
}

// holderInBoot returns the holder of the pod web on node a, which has a new journal and sandbox in each boot.
func holderInBoot(boot string) Holder {
	return Holder{
		Node:      "a",
		Journal:   boot,
		Record:    boot,
		Token:     ipam.TokenInBoot("token", boot),
		Container: boot,
		Pod:       Reference{Namespace: "ns", Name: "web", UID: "web"},
		Interface: "net1",
	}
}

func TestPodTakesAnAddressOnlyFromAnInterfaceThatIsProvenGone(t *testing.T) {
	for name, tt := range map[string]struct {
		change   func(old, next *Holder)
		recorded bool // the old token is in the journal
		want     error
	}{
		"next sandbox": {change: func(_, _ *Holder) {}},
		"next request of a ResourceClaim": {change: func(old, next *Holder) {
			old.Container, next.Container = "", ""
			old.Record = next.Record
		}},
		"sandbox after a ResourceClaim": {change: func(old, _ *Holder) { old.Container = "" }, want: ErrInUse},
		"ResourceClaim after a sandbox": {change: func(_, next *Holder) { next.Container = "" }, want: ErrInUse},
		"pods without a UID":            {change: func(old, next *Holder) { old.Pod.UID, next.Pod.UID = "", "" }, want: ErrInUse},
		"another node":                  {change: func(old, _ *Holder) { old.Node = "b" }, want: ErrInUse},
		"quarantined in this journal":   {change: func(old, next *Holder) { old.Journal = next.Journal }, want: ErrInUse},
		"still recorded":                {change: func(_, _ *Holder) {}, recorded: true, want: ErrInUse},
		"imported for another interface": {want: ErrInUse, change: func(old, _ *Holder) {
			old.Token = ""
			old.Interface = "net2"
		}},
	} {
		t.Run(name, func(t *testing.T) {
			old, next := holderInBoot("old"), holderInBoot("next")
			tt.change(&old, &next)
			store := NewMemory()
			store.put(Object("", one.Network, onlyAddr, old), true)

			cfg := configOf(store)
			cfg.Journal = func() (string, error) { return next.Journal, nil }
			cfg.Check = func(h Holder, _ netip.Addr) (ipam.TokenState, error) {
				if h == old && !tt.recorded {
					return ipam.TokenLost, nil
				}
				return ipam.TokenLive, nil
			}

			r := onInterface(asking(one, onlyAddr), next.Interface)
			r.Tokens = []string{next.Token}
			_, err := New(cfg).Allocate(t.Context(), Owner{Record: next.Record, Container: next.Container, Pod: next.Pod}, interfaces{r})

			assert.ErrorIs(t, err, tt.want)
		})
	}
}

func TestLeasesOfTwoBootsStayUnlessTheJournalTellsThemApart(t *testing.T) {
	for name, state := range map[string]ipam.TokenState{"neither is recorded": ipam.TokenAbsent, "both are recorded": ipam.TokenLive} {
		t.Run(name, func(t *testing.T) {
			store := NewMemory()
			store.put(Object("", one.Network, onlyAddr, holderInBoot("old")), true)
			store.put(Object("", one.Network, onlyAddr.Next(), holderInBoot("next")), true)
			cfg := configOf(store)
			cfg.Check = func(Holder, netip.Addr) (ipam.TokenState, error) { return state, nil }
			a := New(cfg)

			require.NoError(t, a.Resync(t.Context()))

			assert.Equal(t, 2, a.Stats().Held)
		})
	}
}

func TestRepairTakesNoAddressFromAHolderOfAnotherBoot(t *testing.T) {
	old := holderInBoot("old")
	store := NewMemory()
	store.put(Object("", one.Network, onlyAddr, old), true)

	running := useOf("web", one)
	running.Request.Tokens = []string{ipam.TokenInBoot("token", "next")}
	cfg := configOf(store)
	cfg.InUse = func() ([]Use, error) { return []Use{running}, nil }
	cfg.Check = func(h Holder, _ netip.Addr) (ipam.TokenState, error) {
		if h == old {
			return ipam.TokenAbsent, nil
		}
		return ipam.TokenLive, nil
	}

	assert.ErrorIs(t, New(cfg).Resync(t.Context()), ErrInUse)
}
