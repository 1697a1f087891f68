// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package nftables

import (
	"net/netip"
	"testing"

	"github.com/stretchr/testify/assert"
	"golang.org/x/sys/unix"

	"github.com/weftnet/weft/internal/host/filter"
)

// scattered returns addresses that cannot be merged.
func scattered(first string, n int) (all filter.Ranges) {
	for a := netip.MustParseAddr(first); len(all) < n; a = a.Next().Next() {
		all = append(all, filter.Range{From: a, To: a})
	}
	return all
}

func linkWith(from, to filter.Ranges) filter.Link {
	l := filter.Link{Name: "net1"}
	l.Sides[filter.Ingress] = filter.Side{Isolated: true, Allow: []filter.Allow{{Peers: from}}}
	l.Sides[filter.Egress] = filter.Side{Isolated: true, Allow: []filter.Allow{{Peers: to}}}
	return l
}

func TestRulesWithTheSamePeersShareASet(t *testing.T) {
	sets := func(l filter.Link) uint32 {
		w := filterWriter{family: unix.NFPROTO_INET}
		w.fill([]filter.Link{l})
		return w.sets
	}

	assert.EqualValues(t, 1, sets(linkWith(scattered("10.0.0.0", 100), scattered("10.0.0.0", 100))))
	assert.EqualValues(t, 2, sets(linkWith(scattered("10.0.0.0", 100), scattered("10.0.0.1", 100))))
}

func TestFullNodeFitsANamespacesDefaultRoom(t *testing.T) {
	peers := scattered("10.0.0.0", 15_000)

	size := 110 * FilterSize(linkWith(peers, peers))

	assert.Greater(t, size, 171<<20, "the kernel takes this much")
	assert.Less(t, size, 256<<20)
}
