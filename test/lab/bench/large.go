// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"errors"
	"fmt"
)

// largeNodes compares Weft on large nodes and on a small one.
func (b *bench) largeNodes(ctx context.Context) error {
	// kube-proxy's IPVS mode adds every Service's address to one link.
	addresses := crowded("5,000 host addresses", "ip link add services type veth peer name unused; "+
		"for i in $(seq 0 4999); do echo address add 10.96.$((i/250)).$((i%250+1))/32 dev services; done | ip -batch -")
	links := crowded("2,000 host links", "for i in $(seq 1000); do echo link add a$i type veth peer name b$i; done | ip -batch -")
	return b.withCluster(ctx, false, func(c *cluster) error {
		nodes, err := c.startNodes(ctx, weftWith(weft, "{}"), addresses, links)
		if err != nil {
			return err
		}
		s, err := interleave(nodes, min(b.warmup, 1), max(b.runs/5, 1),
			func(n *node) (cycles, error) { return n.cycle(ctx, countedPods, macvlans(2)) })
		if err != nil {
			return err
		}
		for _, large := range []column{addresses.column, links.column} {
			const name = "%s: CPU of `weft-cni` and agent per %s, ratio to a small node"
			b.add(weftRow(fmt.Sprintf(name, large, "ADD"), "", ownRatio(s[large].add.cpu, s[weft].add.cpu)).limit(1.1),
				weftRow(fmt.Sprintf(name, large, "DEL"), "", ownRatio(s[large].del.cpu, s[weft].del.cpu)).limit(1.1))
		}
		return nil
	})
}

// crowded returns Weft on a node that a script has prepared.
func crowded(name column, script string) contender {
	c := weftWith(name, "{}")
	install := c.install
	c.install = func(n *node, ctx context.Context) error {
		_, err := n.Exec(ctx, "sh", "-ec", script)
		return errors.Join(err, install(n, ctx))
	}
	return c
}
