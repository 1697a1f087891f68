// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

// Package soak_test runs many ADD/DEL cycles with real plugins, Weft's IPAM and a real API server, while
// it kills weft-cni and the agent and interrupts the API connection. The seed fixes the random choices,
// but not the scheduling of processes, so a failure may need several runs to recur.
package soak_test

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/weftnet/weft/internal/eventually"
	"github.com/weftnet/weft/test/lab"
)

var (
	cycles = flag.Int64("cycles", 100, "ADD/DEL cycles; there are half as many kills")
	seed   = flag.Uint64("seed", 1, "seed of the random choices")
)

const (
	workers            = 6
	cyclesPerKill      = 2
	cyclesPerAgentKill = 25 // in rounds that kill the agent
	cyclesPerOutage    = 200
	longestOutage      = 2 * time.Second

	// patience bounds every wait. A lease whose creation went unanswered can stay for over two minutes.
	patience = 5 * time.Minute
)

func TestMain(m *testing.M) { lab.Main(m, 0) }

// round is a run of cycles that ends with a leak check. Every round kills weft-cni.
type round struct {
	number              int64
	from, to            int64 // cycle counts
	killsAgent, outages bool
}

// schedule kills the agent only in the first quarter, since a restart hides growth. Every other round
// has no outage, since reconnecting makes the agent list its leases, which hides a missed release.
func schedule(cycles int64) []round {
	count := min(max(cycles/100, 4), 20)
	var all []round
	for i := range count {
		all = append(all, round{number: i + 1, from: cycles * i / count, to: cycles * (i + 1) / count, killsAgent: i < count/4, outages: i%2 == 0})
	}
	return all
}

func TestSoak(t *testing.T) {
	if *cycles < 40 {
		t.Fatalf("-cycles is %d; at least 40 are needed", *cycles)
	}
	r := newRig(t)
	t.Logf("%d cycles, seed %d", *cycles, *seed)
	start := time.Now()
	var baseline, now usage
	for _, round := range schedule(*cycles) {
		if err := r.run(t.Context(), round); err != nil {
			t.Fatalf("round %d: %v", round.number, err)
		}
		eventually.Within(t, patience, "the node to be clean", func() error { return r.leaks(t.Context()) })
		eventually.Within(t, patience, "the agent to be ready and no larger", func() (err error) {
			if now, err = r.usage(t.Context()); err != nil || baseline == (usage{}) {
				return err
			}
			return now.growth(baseline)
		})
		if !round.killsAgent && baseline == (usage{}) {
			baseline = now
		}
		t.Logf("%v: %v; agent: %v", time.Since(start).Round(time.Second), &r.count, now)
	}
	for _, s := range r.residents {
		check(t, r.call(t.Context(), s, del, never))
	}
	r.residents = nil
	eventually.Within(t, patience, "the node to be empty", func() error { return r.leaks(t.Context()) })

	t.Run("leaks are detected", r.testLeakChecks)
	t.Run("growth is detected", r.testGrowthChecks)
}

// run runs a round's workers and faults, and returns the first error.
func (r *rig) run(ctx context.Context, round round) error {
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	if err := r.watchReleases(ctx, fail); err != nil {
		return err
	}

	var tasks sync.WaitGroup
	stream := uint64(round.number) << 8
	start := func(task func(*rand.Rand) error) {
		stream++
		random := rand.New(rand.NewPCG(*seed, stream))
		tasks.Go(func() {
			if err := task(random); err != nil {
				fail(err)
			}
		})
	}

	for i := range workers {
		start(func(random *rand.Rand) error {
			w := &worker{rig: r, round: round, random: random, name: fmt.Sprint("worker-", i)}
			return w.run(ctx)
		})
	}
	if round.killsAgent {
		start(func(random *rand.Rand) error { return r.inject(ctx, round, random, cyclesPerAgentKill, r.killAgent) })
	}
	if round.outages {
		start(func(random *rand.Rand) error { return r.inject(ctx, round, random, cyclesPerOutage, r.outage) })
	}
	tasks.Wait()
	return context.Cause(ctx)
}

// inject causes a fault at a random cycle of each period.
func (r *rig) inject(ctx context.Context, round round, random *rand.Rand, period int64, fault func(context.Context, *rand.Rand) error) error {
	for from := round.from; from < round.to; from += period {
		for at := from + random.Int64N(min(period, round.to-from)); r.count.cycles.Load() < at; {
			if err := pause(ctx, 20*time.Millisecond); err != nil {
				return err
			}
		}
		if err := fault(ctx, random); err != nil {
			return err
		}
	}
	return nil
}

func (r *rig) killAgent(ctx context.Context, _ *rand.Rand) error {
	if _, err := r.node.Get(ctx, "/healthz"); err != nil {
		return fmt.Errorf("the agent failed before it was killed: %w", err)
	}
	r.count.agentKills.Add(1)
	return errors.Join(r.node.End(ctx, lab.Agent, syscall.SIGKILL), r.node.StartAgent(ctx))
}

func (r *rig) outage(ctx context.Context, random *rand.Rand) error {
	r.count.outages.Add(1)
	r.node.SetAPIReachable(false)
	defer r.node.SetAPIReachable(true)
	return pause(ctx, time.Duration(random.Int64N(int64(longestOutage))))
}

func pause(ctx context.Context, d time.Duration) error {
	select {
	case <-ctx.Done():
		return context.Cause(ctx)
	case <-time.After(d):
		return nil
	}
}
