// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package publish

import (
	"context"
	"log/slog"
	"sync"
	"time"

	"k8s.io/apimachinery/pkg/util/sets"
	"k8s.io/dynamic-resource-allocation/resourceslice"

	"github.com/weftnet/weft/internal/dra/device"
	"github.com/weftnet/weft/internal/dra/state"
	"github.com/weftnet/weft/internal/wake"
)

// store is implemented by *state.Store.
type store interface {
	Initialized() <-chan struct{}
	Changed() <-chan struct{}
	Snapshot() ([]state.Row, []device.Allocation)
}

// Outcome is the result of one reconcile.
type Outcome struct {
	Devices  map[string]int // count by configured pool name
	Problems []Problem
	// Published means that the slices changed and publishing was attempted; Err is the result.
	Published bool
	Err       error
	Took      time.Duration
}

// Options holds the dependencies of a Publisher.
type Options struct {
	Store store
	// Publish sends the slices, like kubeletplugin.Helper.PublishResources.
	Publish func(context.Context, resourceslice.DriverResources) error
	// Observe, if set, is called after each reconcile, from one goroutine.
	Observe func(Outcome)
	Log     *slog.Logger
}

// Publisher keeps one registration's slices up to date.
type Publisher struct {
	opts Options

	mu     sync.Mutex
	config *Config
	wake   wake.Signal // the configuration changed
}

// New returns a Publisher. Each registration needs its own.
func New(o Options) *Publisher {
	return &Publisher{opts: o, wake: wake.New()}
}

func (p *Publisher) String() string { return "publisher of devices" }

// Set replaces the configuration. Nothing is published before the first call, and a configuration
// without pools withdraws all devices.
func (p *Publisher) Set(c Config) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.config = &c
	p.wake.Raise()
}

// take returns the configuration and clears its signal atomically. A leftover signal would retry a
// failure immediately and double the backoff.
func (p *Publisher) take() *Config {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.wake.Clear()
	return p.config
}

// Run reconciles after each change until ctx is done. Call it once.
func (p *Publisher) Run(ctx context.Context) error {
	select {
	case <-p.opts.Store.Initialized():
	case <-ctx.Done():
		return nil
	}
	var l lastPublished
	backoff := wake.Backoff{Min: time.Second, Max: time.Minute}
	for {
		// Get the channel before reading, so that no change is missed.
		changed := p.opts.Store.Changed()
		var retry <-chan time.Time
		if c := p.take(); c != nil {
			if done := p.reconcile(ctx, *c, &l); done {
				backoff.Reset()
			} else {
				retry = time.After(backoff.Next())
			}
		}
		select {
		case <-changed:
		case <-p.wake:
		case <-retry:
		case <-ctx.Done():
			return nil
		}
	}
}

// lastPublished is the result of the previous reconcile.
type lastPublished struct {
	done      bool
	driver    string
	resources resourceslice.DriverResources
	problems  []Problem
}

// reconcile builds the slices and publishes them if they changed. It returns false on failure.
func (p *Publisher) reconcile(ctx context.Context, c Config, l *lastPublished) bool {
	start := time.Now()
	rows, allocations := p.opts.Store.Snapshot()
	devices := make([]device.Device, len(rows))
	for i, r := range rows {
		devices[i] = r.Dev
	}

	before := l.resources
	if l.driver != c.Driver {
		before = resourceslice.DriverResources{}
	}
	resources, problems := Build(c, devices, allocations, before)
	p.logProblems(ctx, l.problems, problems)
	l.problems = problems

	out := Outcome{Devices: count(c.Node, resources), Problems: problems}
	if !l.done || !equal(l.resources, resources) {
		out.Published = true
		out.Err = p.opts.Publish(ctx, resources)
		if out.Err == nil {
			*l = lastPublished{done: true, driver: c.Driver, resources: resources, problems: problems}
			p.opts.Log.InfoContext(ctx, "published devices", "pools", len(resources.Pools), "devices", total(out.Devices))
		} else {
			l.done = false // the published state is now unknown
			p.opts.Log.WarnContext(ctx, "cannot publish devices; retrying", "err", out.Err)
		}
	}

	out.Took = time.Since(start)
	if p.opts.Observe != nil {
		p.opts.Observe(out)
	}
	return out.Err == nil
}

// logProblems logs new problems.
func (p *Publisher) logProblems(ctx context.Context, before, now []Problem) {
	known := sets.New(before...)
	for _, problem := range now {
		if known.Has(problem) {
			continue
		}
		level := slog.LevelInfo
		if problem.Kind.NeedsAction() {
			level = slog.LevelError
		}
		p.opts.Log.Log(ctx, level, "device or pool is not published as configured", "kind", problem.Kind,
			"pool", problem.Pool, "device", problem.Device, "reason", problem.Reason)
	}
}

func count(node string, resources resourceslice.DriverResources) map[string]int {
	n := make(map[string]int, len(resources.Pools))
	for slicePool, pool := range resources.Pools {
		name, _ := device.UserPool(node, slicePool)
		n[name] = 0
		for _, s := range pool.Slices {
			n[name] += len(s.Devices)
		}
	}
	return n
}

func total(n map[string]int) (sum int) {
	for _, devices := range n {
		sum += devices
	}
	return sum
}
