// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package report

import (
	"net/netip"
	"slices"
	"time"
)

const (
	perFamily = 4
	// MaxAddresses is the most that a Listener keeps.
	MaxAddresses = 2 * perFamily
	// lifetime is how long an address outlasts its last packet, once another one is in use. A host
	// that has traffic confirms its neighbours, or is asked by them, about once a minute.
	lifetime = 5 * time.Minute
)

type entry struct {
	addr netip.Addr
	seen time.Time
}

// table holds the addresses of one IP family, the most recently added first. That order does not
// change while a guest uses several, so it causes no API writes.
type table []entry

// see records a packet, and reports whether its address is new.
func (t *table) see(addr netip.Addr, now time.Time) bool {
	if i := slices.IndexFunc(*t, func(e entry) bool { return e.addr == addr }); i >= 0 {
		(*t)[i].seen = now
		return false
	}
	if len(*t) == perFamily {
		oldest := slices.Index(*t, slices.MinFunc(*t, bySeen))
		*t = slices.Delete(*t, oldest, oldest+1)
	}
	*t = slices.Insert(*t, 0, entry{addr, now})
	return true
}

// expire drops the addresses that the guest has stopped using. An idle guest sends nothing, so the one
// that was seen last stays.
func (t *table) expire(now time.Time) {
	if len(*t) > 0 {
		last := slices.MaxFunc(*t, bySeen).seen
		*t = slices.DeleteFunc(*t, func(e entry) bool { return e.seen.Before(last) && now.Sub(e.seen) >= lifetime })
	}
}

func bySeen(a, b entry) int { return a.seen.Compare(b.seen) }
