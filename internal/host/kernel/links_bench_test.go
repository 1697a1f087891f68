// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package kernel_test

import (
	"fmt"
	"net/netip"
	"testing"

	"github.com/weftnet/weft/internal/host/kernel/kerneltest"
)

// BenchmarkLinks lists a node's links, as weft-ipam and the host-link annotation do for a new pod.
func BenchmarkLinks(b *testing.B) {
	for _, node := range []struct{ links, addresses int }{{100, 100}, {2000, 5000}} {
		b.Run(fmt.Sprintf("links=%d/addresses=%d", node.links, node.addresses), func(b *testing.B) {
			n := kerneltest.Netns(b)
			for i := 0; i < node.links; i += 2 {
				must(b, n.AddVeth(fmt.Sprint("v", i), n, fmt.Sprint("v", i+1)))
			}
			addr := netip.MustParseAddr("10.0.0.0")
			for range node.addresses {
				addr = addr.Next()
				must(b, n.AddAddr("v0", netip.PrefixFrom(addr, 32)))
			}
			for b.Loop() {
				if links, err := n.Links(); err != nil || len(links) < node.links {
					b.Fatalf("got %d links, %v; want %d", len(links), err, node.links)
				}
			}
		})
	}
}
