// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package lease

import (
	"context"
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/weftnet/weft/internal/ipam"
)

func avoidOnlyAddr(context.Context, string, ipam.Range) (ipam.Set, error) {
	return one.Ranges[0].Usable, nil
}

func TestAddressOfANodeIsNotPickedButCanBeNamed(t *testing.T) {
	sc := newScene(t)
	sc.a.agent.cfg.Avoid = avoidOnlyAddr
	sc.wantAddress("10.0.0.2", sc.add(sc.a, sc.barePod(), lowest(pair)))
	sc.wantAddError(ErrFull, sc.a, sc.barePod(), pair)

	s := sc.add(sc.a, sc.replica("web-0"), sticky(asking(pair, onlyAddr)))
	sc.wantAddress("10.0.0.1", s)
	sc.stop(s)

	sc.wantAddress("10.0.0.1", sc.add(sc.a, sc.replica("web-0"), sticky(pair)))
}

func TestUnneededAddressOfANodeIsNotWanted(t *testing.T) {
	sc := newScene(t)
	sc.idleClaims()
	sc.markUnneeded()
	sc.b.agent.cfg.Avoid = avoidOnlyAddr
	sc.wantAddError(ErrFull, sc.b, sc.barePod(), pair)
	if got := sc.wanted(); len(got) != 1 || got[0].Spec.Address != "10.0.0.2" {
		t.Errorf("the wanted leases are %v, want that of 10.0.0.2", got)
	}
}

// A node's spare addresses can be in several subnets, and only one of them is the network's.
func TestSpareAddressOutsideTheRangeIsNotPicked(t *testing.T) {
	sc := newScene(t)
	sc.a.agent.cfg.Avoid = avoidOnlyAddr
	sc.a.agent.cfg.Spare = func(context.Context) (ipam.Set, error) {
		return request("10.0.0.1-10.0.0.9/24").Ranges[0].Usable, nil
	}
	sc.wantAddress("10.0.0.1", sc.add(sc.a, sc.barePod(), lowest(one)))
	sc.wantAddError(ErrFull, sc.a, sc.barePod(), one)
}

func TestUnreadableSpareAddressesMatterOnlyIfNodesFillTheRange(t *testing.T) {
	sc := newScene(t)
	sc.a.agent.cfg.Avoid = avoidOnlyAddr
	sc.a.agent.cfg.Spare = func(context.Context) (ipam.Set, error) { return nil, errNoAnswer }

	sc.wantAddress("10.0.0.2", sc.add(sc.a, sc.barePod(), pair))

	withoutNode := sc.wantAddError(ErrFull, sc.a, sc.barePod(), request("10.0.0.2-10.0.0.2/24"))
	assert.NotErrorIs(t, withoutNode.err, errNoAnswer)

	withNode := sc.wantAddError(ErrFull, sc.a, sc.barePod(), pair)
	assert.ErrorIs(t, withNode.err, errNoAnswer)
	assert.ErrorContains(t, withNode.err, "nodes have 1 of its addresses")
}

func TestOnlyAPickNeedsTheAddressesOfTheNodes(t *testing.T) {
	sc := newScene(t)
	sc.a.agent.cfg.Avoid = func(context.Context, string, ipam.Range) (ipam.Set, error) { return nil, errNoAnswer }

	sc.wantAddError(errNoAnswer, sc.a, sc.barePod(), pair)
	sc.wantAddress("10.0.0.1", sc.add(sc.a, sc.barePod(), asking(pair, onlyAddr)))
}
