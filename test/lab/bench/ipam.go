// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"sync/atomic"
	"time"

	"k8s.io/client-go/rest"

	"github.com/weftnet/weft/internal/ipam/lease"
	"github.com/weftnet/weft/test/lab"
)

const (
	ipamRange     = `"range":"10.100.0.0/16"`
	staticAddress = `"addresses":[{"address":"10.101.0.1/16"}]`
)

// ipamType returns a contender's IPAM plugin, which is also the name of its NAD.
func ipamType(who column) string {
	if who.isWeft() {
		return "weft-ipam"
	}
	return string(who)
}

// addressOnly returns a network whose plugin is the IPAM plugin itself, so that it creates no link.
func addressOnly(name, plugin, keys string) string {
	return fmt.Sprintf(`{"cniVersion":"1.0.0","name":%q,"type":%q,"ipam":{"type":%[2]q,%s}}`, name, plugin, keys)
}

// applyIPAM applies the manifests that weft-ipam needs.
func (c *cluster) applyIPAM(ctx context.Context) error {
	return c.apply(ctx, "deploy/ipam/crd-addressleases.yaml", "deploy/ipam/rbac.yaml", "deploy/ipam/policy.yaml")
}

// startAllocators starts a node with Weft, and creates a NAD, for each IPAM plugin.
func (c *cluster) startAllocators(ctx context.Context, plugins ...column) ([]*node, error) {
	if err := c.applyIPAM(ctx); err != nil {
		return nil, err
	}
	var all []contender
	for _, who := range plugins {
		keys := ipamRange
		if who == static {
			keys = staticAddress
		}
		all = append(all, contender{who, lab.WeftConf, (*node).installAllocator})

		plugin := ipamType(who)
		if _, exists := c.networks[plugin]; exists {
			continue
		}
		if err := c.addNetwork(ctx, plugin, addressOnly(plugin, plugin, keys)); err != nil {
			return nil, err
		}
	}
	return c.startNodes(ctx, all...)
}

func (n *node) installAllocator(ctx context.Context) error {
	if n.column == whereabouts {
		if err := n.installWhereabouts(ctx); err != nil {
			return err
		}
	}
	return errors.Join(n.write(primaryConf, addressOnly("primary", "static", staticAddress)),
		n.installWeft(ctx, fmt.Sprintf("ipam: {enabled: %t}", n.column.isWeft())))
}

// allocation compares weft-ipam with whereabouts, and with a baseline of static addresses.
func (b *bench) allocation(ctx context.Context) error {
	return b.withCluster(ctx, false, func(c *cluster) error {
		// whereabouts is last, because its unfinished calls continue after the time limit.
		nodes, err := c.startAllocators(ctx, static, weft, previous, whereabouts)
		if err != nil {
			return err
		}
		create, err := nodes[0].leaseCreator(ctx)
		if err != nil {
			return err
		}
		s, err := interleave(nodes, b.warmup, 2*b.runs, func(n *node) (cycles, error) {
			times, err := n.cycle(ctx, 1, []string{ipamType(n.column)})
			if err == nil && n.column == static {
				start := time.Now()
				err = create(ctx)
				times.add.batches[0] += time.Since(start)
			}
			return times, err
		})
		if err != nil {
			return err
		}
		b.add(s.row("1 address, no link: ADD", cycles.medianAdd).ratioLimit(1),
			weftRow("1 address, no link: ADD, ratio to the baseline", "", s[weft].medianAdd()/s[static].medianAdd()).limit(1.1),
			s.row("1 address, no link: DEL", cycles.medianDel))

		adds, dels := newRow("1 address, no link: API requests to allocate", ""), newRow("1 address, no link: API requests to release", "")
		for _, n := range nodes[1:] {
			add, del, err := n.requests(ctx, []string{ipamType(n.column)})
			if err != nil {
				return fmt.Errorf("%s: %w", n.column, err)
			}
			adds.Values[n.column], dels.Values[n.column] = float64(add.ipam)/countedPods, float64(del.ipam)/countedPods
		}
		b.add(adds.limit(1), dels)
		return b.rates(ctx, nodes, create)
	})
}

// leaseCreator returns a function that creates a lease with the agent's credentials. Every allocator
// that stores its addresses in the API server needs at least that request.
func (n *node) leaseCreator(ctx context.Context) (func(context.Context) error, error) {
	token, err := n.token(ctx, "weft-agent")
	if err != nil {
		return nil, err
	}
	config := rest.AnonymousClientConfig(n.cluster.Config())
	config.BearerToken = token
	store, err := lease.Connect(config)
	var serial atomic.Int64
	return func(ctx context.Context) error {
		_, err := store.Create(ctx, otherLease(int(serial.Add(1)), n.Name))
		return err
	}, err
}

// rates measures the nodes in turns. whereabouts, which is last, is so much slower that one run suffices.
func (b *bench) rates(ctx context.Context, nodes []*node, create func(context.Context) error) error {
	last := len(nodes) - 1
	var turns []*node
	for range repeats {
		for _, i := range rand.Perm(last) {
			turns = append(turns, nodes[i])
		}
	}

	work := fmt.Sprintf("%d ADDs at once, no link: ", b.width)
	requests := newRow(work+"API requests per address", "")
	all := rounds{}
	for _, n := range append(turns, nodes[last]) {
		attach := n.attach
		if n.column == static {
			attach = func(ctx context.Context, p pod) error { return errors.Join(n.attach(ctx, p), create(ctx)) }
		}
		perSecond, perAddress, err := b.rate(ctx, n, attach)
		if err != nil {
			return fmt.Errorf("%s: %w", n.column, err)
		}
		all[n.column] = append(all[n.column], perSecond)
		requests.Values[n.column] = max(requests.Values[n.column], perAddress)
	}

	rate := newRow(work+"addresses per second", "").higherIsBetter().withRounds(all)
	delete(rate.Rounds, whereabouts) // its one run belongs to no round
	toBaseline, _ := rate.ratioTo(static)
	b.add(rate, weftRow(work+"ratio to the baseline's rate", "", toBaseline).higherIsBetter().limit(0.9), requests)
	return nil
}

// rate attaches pods until none is left or the time is up. It returns the completed ADDs per second,
// and the IPAM requests per completed ADD.
func (b *bench) rate(ctx context.Context, n *node, attach func(context.Context, pod) error) (rate, requests float64, err error) {
	n.namespaces = slices.Repeat(n.namespaces[:1], b.addresses) // no plugin uses them
	pods, err := n.newPods(ctx, b.addresses, []string{ipamType(n.column)})
	if err != nil {
		return 0, 0, err
	}
	if _, err := n.newRequests(ctx); err != nil {
		return 0, 0, err
	}
	window, cancel := context.WithTimeout(ctx, b.window)
	defer cancel()
	t, err := each(window, pods, b.width, attach)
	if err != nil && (window.Err() == nil || len(t.calls) == 0) {
		return 0, 0, fmt.Errorf("after %d ADDs: %w", len(t.calls), err)
	}
	log, err := os.ReadFile(n.cluster.auditLog())
	if err != nil {
		return 0, 0, err
	}
	count, err := countRequests(log[n.audited:], n.Name)
	n.attached += len(t.calls)
	done := float64(len(t.calls))
	return done / min(t.batches[0], b.window).Seconds(), float64(count.ipam) / done, errors.Join(err, n.verify(ctx, n.attached, 1))
}

// clusterWideIPAM measures it with links, in a hot-plug, and alone. Each has a new cluster.
func (b *bench) clusterWideIPAM(ctx context.Context) error {
	for _, measure := range []func(context.Context) error{b.defaults, b.hotPlug, b.allocation} {
		if err := measure(ctx); err != nil {
			return err
		}
	}
	return nil
}
