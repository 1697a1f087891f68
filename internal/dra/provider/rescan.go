// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

// Package provider is the discovery loop that the device managers below it share. It scans
// after kernel notifications, after configuration changes and periodically, and passes on only
// the inventories and problems that changed.
package provider

import (
	"cmp"
	"context"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/weftnet/weft/internal/dra/device"
	"github.com/weftnet/weft/internal/wake"
)

const (
	defaultInterval = 30 * time.Second
	// debounce batches notifications. Creating VFs or starting a pod causes dozens.
	debounce = 250 * time.Millisecond
	// idleFactor is the minimum pause after a scan, as a multiple of the scan's duration.
	idleFactor = 10
	// maxIdle limits that pause. A longer scan was blocked, as it is while a driver creates VFs.
	maxIdle = 3 * time.Second
)

// Config configures a Loop.
type Config struct {
	Watch func(ctx context.Context, changed func()) error // kernel.Host.Watch
	// Report, if set, receives each new problem, and nil when it is resolved. It must not block.
	Report   func(subject string, err error)
	Interval time.Duration // between periodic scans; default: 30 s
	Log      *slog.Logger
	LogKey   string // log key for a problem's subject
}

// Result is the outcome of one scan.
type Result struct {
	Devices  []device.Device  // comparable values, in a stable order
	Problems map[string]error // by subject; "" is the whole inventory
	Next     time.Time        // optional deadline for the next scan
}

// Loop holds a manager's configuration, of type S, and schedules its scans.
type Loop[S any] struct {
	cfg    Config
	spec   atomic.Pointer[S]
	signal wake.Signal
}

// New returns a Loop with an initial configuration.
func New[S any](spec S, cfg Config) *Loop[S] {
	if cfg.Report == nil {
		cfg.Report = func(string, error) {}
	}
	cfg.Interval = cmp.Or(cfg.Interval, defaultInterval)
	l := &Loop[S]{cfg: cfg, signal: wake.New()}
	l.spec.Store(&spec)
	return l
}

// Configure replaces the configuration and triggers a scan.
func (l *Loop[S]) Configure(spec S) {
	l.spec.Store(&spec)
	l.Rescan()
}

// Spec returns the newest configuration, which can differ from that of the running scan.
func (l *Loop[S]) Spec() S { return *l.spec.Load() }

// Rescan triggers a scan without blocking.
func (l *Loop[S]) Rescan() { l.signal.Raise() }

// Scan calls scan repeatedly until ctx is done. It publishes the first inventory and every change.
func (l *Loop[S]) Scan(ctx context.Context, scan func(S) Result, publish func([]device.Device)) {
	var watcher sync.WaitGroup
	defer watcher.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel() // or the wait would hide a panic
	watcher.Go(func() { l.watch(ctx) })

	var last Result
	for first := true; ; first = false {
		start := time.Now()
		result := scan(l.Spec())
		l.report(last.Problems, result.Problems)
		if first || !slices.Equal(last.Devices, result.Devices) {
			publish(result.Devices)
		}
		last = result
		wait := l.cfg.Interval
		if !result.Next.IsZero() {
			wait = min(wait, time.Until(result.Next))
		}
		idle := min(idleFactor*time.Since(start), maxIdle)
		if !l.signal.Await(ctx, wait, max(debounce, idle)) {
			return
		}
	}
}

// watch subscribes to kernel notifications and resubscribes with backoff.
func (l *Loop[S]) watch(ctx context.Context) {
	backoff := wake.Backoff{Min: time.Second, Max: time.Minute}
	for {
		err := l.cfg.Watch(ctx, l.Rescan)
		if ctx.Err() != nil {
			return
		}
		l.cfg.Log.WarnContext(ctx, "cannot watch network devices; relying on periodic scans", "interval", l.cfg.Interval, "error", err)
		if !backoff.Wait(ctx) {
			return
		}
		l.Rescan() // notifications may have been missed
	}
}

func (l *Loop[S]) report(before, now map[string]error) {
	for subject, err := range now {
		if old := before[subject]; old == nil || old.Error() != err.Error() {
			l.cfg.Log.Warn("some configured devices are missing or unusable", l.cfg.LogKey, subject, "error", err)
			l.cfg.Report(subject, err)
		}
	}
	for subject := range before {
		if now[subject] == nil {
			l.cfg.Log.Info("device problem resolved", l.cfg.LogKey, subject)
			l.cfg.Report(subject, nil)
		}
	}
}
