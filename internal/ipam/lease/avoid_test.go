// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package lease

import (
	"context"
	"testing"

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
