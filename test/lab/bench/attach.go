// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"slices"
	"time"
)

// samples holds each contender's times.
type samples map[column]cycles

// interleave runs cycle on every node in each run. The order is random, so that no contender always
// follows the same one.
func interleave(nodes []*node, warmup, runs int, cycle func(*node) (cycles, error)) (samples, error) {
	all := samples{}
	for run := -warmup; run < runs; run++ {
		for _, i := range rand.Perm(len(nodes)) {
			n := nodes[i]
			c, err := cycle(n)
			if err != nil {
				return nil, fmt.Errorf("%s: %w", n.column, err)
			}
			if run >= 0 {
				sum := all[n.column]
				sum.add.merge(c.add)
				sum.del.merge(c.del)
				all[n.column] = sum
			}
		}
	}
	return all, nil
}

// row reduces each contender's times to one figure.
func (s samples) row(name string, figure func(cycles) float64) row {
	r := newRow(name, "ms")
	for who, c := range s {
		r.Values[who] = figure(c)
	}
	return r
}

func (c cycles) medianAdd() float64 { return quantile(c.add.batches, 0.5) }
func (c cycles) medianDel() float64 { return quantile(c.del.batches, 0.5) }

// rounds returns each contender's times in milliseconds.
func (s samples) rounds(times func(cycles) []time.Duration) rounds {
	all := rounds{}
	for who, c := range s {
		for _, took := range times(c) {
			all[who] = append(all[who], milliseconds(took))
		}
	}
	return all
}

// rows returns the medians of ADD and DEL, and then their 99th percentiles. The limits are for the medians' ratios.
func (s samples) rows(work string, addLimit, delLimit float64) []row {
	p99 := fmt.Sprintf(", p99 of %d calls", len(s[weft].add.calls))
	others := maps.Clone(s)
	delete(others, previous) // a few calls decide a p99, so it cannot show a difference of 5%
	return []row{
		s.row(work+": ADD", cycles.medianAdd).ratioLimit(addLimit).charted(),
		s.row(work+": DEL", cycles.medianDel).ratioLimit(delLimit).charted(),
		others.row(work+": ADD"+p99, func(c cycles) float64 { return quantile(c.add.calls, 0.99) }),
		others.row(work+": DEL"+p99, func(c cycles) float64 { return quantile(c.del.calls, 0.99) }),
	}
}

// quantile returns the nearest-rank quantile q (0 to 1) in milliseconds.
func quantile(times []time.Duration, q float64) float64 {
	rank := max(int(math.Ceil(q*float64(len(times)))), 1)
	return milliseconds(slices.Sorted(slices.Values(times))[rank-1])
}

// single measures one pod at a time.
func (b *bench) single(ctx context.Context) error {
	return b.withCluster(ctx, false, func(c *cluster) error {
		nodes, err := c.startNodes(ctx, contenders()...)
		if err != nil {
			return err
		}
		s, err := interleave(nodes, b.warmup, b.runs, func(n *node) (cycles, error) { return n.cycle(ctx, 1, macvlans(1)) })
		if err != nil {
			return err
		}
		b.add(s.rows("1 pod, 1 network, `host-local`", 0.9, noise)...)

		adds, dels := newRow("1 pod, 1 network, `host-local`: API requests per ADD", ""), newRow("1 pod, 1 network, `host-local`: API requests per DEL", "")
		for _, n := range nodes {
			add, del, err := n.requests(ctx, macvlans(1))
			if err != nil {
				return fmt.Errorf("%s: %w", n.column, err)
			}
			adds.Values[n.column], dels.Values[n.column] = float64(add.all)/countedPods, float64(del.all)/countedPods
		}
		b.add(adds, dels.limit(0))

		optedIn, err := c.startNodes(ctx, weftWith(concurrent, "cni: {concurrentPlugins: [macvlan]}"))
		if err != nil {
			return err
		}
		s, err = interleave(append(nodes, optedIn...), min(b.warmup, 1), b.runs,
			func(n *node) (cycles, error) { return n.cycle(ctx, 1, macvlans(8)) })
		if err != nil {
			return err
		}
		b.add(s.rows("1 pod, 8 networks, `host-local`", 1, 0.6)...)
		s[weft] = s[concurrent]
		delete(s, previous)
		b.add(s.row("1 pod, 8 networks, `host-local`, `concurrentPlugins`: ADD + DEL",
			func(c cycles) float64 { return c.medianAdd() + c.medianDel() }).ratioLimit(0.5))
		return nil
	})
}

// burst measures many pods at once.
func (b *bench) burst(ctx context.Context) error {
	work := fmt.Sprintf("%d pods at once, 2 networks, `host-local`", b.width)
	cycle := func(n *node) (cycles, error) { return n.cycle(ctx, b.width, macvlans(2)) }
	return b.withCluster(ctx, false, func(c *cluster) error {
		nodes, err := c.startNodes(ctx, contenders()...)
		if err != nil {
			return err
		}

		// Sampling takes CPU time, so memory is measured in rounds of its own, which are also the warm-up.
		peaks := rounds{}
		_, err = interleave(nodes, 0, b.rounds, func(n *node) (cycles, error) {
			peak := n.sampleRSS(ctx)
			times, err := cycle(n)
			peaks[n.column] = append(peaks[n.column], peak())
			n.retries.Store(0)
			return times, err
		})
		if err != nil {
			return err
		}
		total := newRow(work+": total peak RSS", "MiB").withRounds(peaks).charted()

		s, err := interleave(nodes, 0, b.bursts, cycle)
		if err != nil {
			return err
		}
		rows := s.rows(work, noise, 0.9)
		rows[0] = rows[0].withRounds(s.rounds(func(c cycles) []time.Duration { return c.add.batches }))
		rows[1] = rows[1].withRounds(s.rounds(func(c cycles) []time.Duration { return c.del.batches }))
		b.add(rows...)
		b.add(s.row(work+": CPU per ADD", func(c cycles) float64 { return medianOf(c.add.cpu, usage.total) }).charted())

		b.cpu = map[column]usage{}
		for who, c := range s {
			b.cpu[who] = medianUsage(c.add.cpu)
		}

		retries, daemons := newRow(work+": failed ADDs", ""), newRow(work+": daemon's peak RSS", "MiB")
		for _, n := range nodes {
			retries.Values[n.column] = float64(n.retries.Load())
			if n.daemon == nil {
				continue
			}
			if daemons.Values[n.column], err = peakRSS(n.daemon.Pid); err != nil {
				return err
			}
		}
		b.add(retries.limit(0), total, daemons.ratioLimit(daemonRSSRatio))
		return nil
	})
}
