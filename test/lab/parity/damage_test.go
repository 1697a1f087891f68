// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package parity_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/weftnet/weft/internal/eventually"
)

// detectDamage shows that the comparison fails for pods whose state has only the kinds of lines that rows allow.
func (c *comparison) detectDamage(t *testing.T) {
	const insert = "nft insert rule inet weft-primary output "
	// On a shared route, the remote pod would use the path MTU that the external client has learned.
	const separateRoute = "ip -n cluster rule add from 10.244.2.7 lookup 7; ip -n cluster route add default via 169.254.7.1 src 10.244.2.7 table 7"
	damages := []struct{ name, script, want string }{
		{"output-dropped", insert + "drop", "+connection: from the node IPv4 tcp fails"},
		{"vpn-bypassed", insert + "meta mark set 0x10000000", "lacks connection: bound to the Internet IPv4 tcp works"},
		{"no-default-route", "ip -4 route flush exact default", "+connection: to the Internet IPv4 tcp fails"},
		{
			"unprotected", "nft delete table inet weft-primary; ip rule flush table 9479; ip route flush metric 9479 exact 10.96.0.0/16",
			"+connection: from a remote pod IPv4 tcp fails",
		},
		{
			"segments-too-large", separateRoute + "; nft flush chain inet weft-primary postrouting; ip route flush cache",
			"+connection: from a remote pod IPv4 tcp fails",
		},
		{"tracked", insert + "ct state new", "+sysctl: /proc/sys/net/netfilter/nf_conntrack_count:some"},
	}

	for _, d := range damages {
		t.Run(d.name, func(t *testing.T) {
			w := workload{name: d.name, networks: viaVPN, captures: true}
			c.onNodes(t, []workload{w}, func(n *node, w workload) error { return n.attach(t.Context(), w) })
			c.compare(t, []workload{w}, attached)
			_, err := c.weft.inPod(t.Context(), w, d.script)
			must(t, err)
			eventually.NoError(t, "the comparison to fail with "+d.want, func() error {
				if _, err := c.rowsShown(t.Context(), w, attached); err == nil || !strings.Contains(err.Error(), d.want) {
					return fmt.Errorf("its error is: %w", err)
				}
				return nil
			})
		})
	}
}
