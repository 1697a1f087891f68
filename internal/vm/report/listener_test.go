// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package report

import (
	"net/netip"
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

// observed_test.go runs listeners on real taps.

func (l *Listener) sees(addresses ...string) {
	for _, text := range addresses {
		time.Sleep(time.Second)
		addr := netip.MustParseAddr(text)
		l.tableOf(addr).see(addr, time.Now())
	}
}

func (l *Listener) wants(t *testing.T, want ...string) {
	t.Helper()
	if got, _ := l.Addresses(); !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

func TestReplacedAddressExpiresAndTheLastOneStays(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var l Listener
		l.sees("fd00::7", "192.0.2.7", "192.0.2.8")
		l.wants(t, "192.0.2.8", "192.0.2.7", "fd00::7")
		time.Sleep(lifetime)
		l.wants(t, "192.0.2.8", "fd00::7")
		time.Sleep(24 * time.Hour)
		l.wants(t, "192.0.2.8", "fd00::7")
	})
}

func TestAddressesInUseKeepTheirOrder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var l Listener
		l.sees("192.0.2.7", "192.0.2.8")
		for range 10 {
			time.Sleep(time.Minute)
			l.sees("192.0.2.8", "192.0.2.7")
			l.wants(t, "192.0.2.8", "192.0.2.7")
		}
	})
}

func TestFullTableDropsLeastRecentlySeen(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var l Listener
		l.sees("192.0.2.7", "fd00::1", "fd00::2", "fd00::3", "fd00::4", "fd00::1", "fd00::5")
		l.wants(t, "192.0.2.7", "fd00::5", "fd00::4", "fd00::3", "fd00::1")
	})
}

func TestInheritFillsOnlyEmptyFamilies(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var l Listener
		l.sees("192.0.2.8")
		earlier := []string{"192.0.2.7", "fd00::2", "fd00::1", "nonsense"}
		if first, second := l.Inherit(earlier), l.Inherit(earlier); !first || second {
			t.Errorf("Inherit added addresses: %t, then %t; want only the first time", first, second)
		}
		time.Sleep(lifetime)
		l.wants(t, "192.0.2.8", "fd00::2", "fd00::1")
		l.sees("fd00::1")
		l.wants(t, "192.0.2.8", "fd00::1")
	})
}
