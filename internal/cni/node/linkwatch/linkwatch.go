// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

// Package linkwatch notices secondary interfaces that running pods have lost. The kernel deletes a pod's
// link together with its master or with the host's end of its veth, so it is enough to follow the host's
// links, which needs no capability.
//
// Invariants:
//   - It never enters a pod, so a link that a pod renames, enslaves or moves is not a loss.
//   - Losses are computed from the records and the kernel, so one during an agent outage is found too.
//   - A new loss is confirmed by reading the record again, because DEL and hot-unplug also delete links.
package linkwatch

import (
	"cmp"
	"context"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/weftnet/weft/internal/cni/cnierr"
	"github.com/weftnet/weft/internal/cni/node/recordwatch"
	"github.com/weftnet/weft/internal/cni/planner"
	"github.com/weftnet/weft/internal/host/journal"
	"github.com/weftnet/weft/internal/host/kernel"
	"github.com/weftnet/weft/internal/host/proc"
	"github.com/weftnet/weft/internal/wake"
)

const (
	// quiet batches the events of one change.
	quiet = 250 * time.Millisecond
	// resyncInterval covers for a failed listing or netlink socket.
	resyncInterval = time.Minute
	// repeatInterval renews an event before the API server drops it, by default after an hour.
	repeatInterval = 30 * time.Minute
)

// Records is implemented by *recordwatch.Observer.
type Records interface {
	Synced() <-chan struct{}
	Sandboxes() []*recordwatch.Sandbox
	ByPod(uid string) []*recordwatch.Sandbox
	Refresh(ctx context.Context, key journal.Key) (*recordwatch.Sandbox, error)
}

// Pod says whether a pod may have changed its links.
type Pod struct {
	VM       bool
	NetAdmin bool // a container is privileged or has NET_ADMIN
}

// Options are the dependencies of a Watcher.
type Options struct {
	Records Records
	// Running returns a pod, unless it is unknown or ending.
	Running func(planner.PodRef) (Pod, bool)
	Emit    func(planner.PodRef, planner.Event)
	// Changed is called with a pod's UID when its losses have changed. It must not block.
	Changed func(podUID string)
	Repairs bool // hot-plug is enabled
	// IgnoreLosses turns off the detection of lost interfaces, and with it their repair.
	IgnoreLosses bool
}

// Watcher follows the host links of the pods' interfaces.
type Watcher struct {
	opts   Options
	log    *slog.Logger
	wake   wake.Signal
	synced chan struct{}

	mu    sync.Mutex // guards the fields below
	links map[LinkID]*watchedLink
	lost  int
	total uint64
}

// LinkID identifies an interface of one sandbox.
type LinkID struct {
	Key    journal.Key
	Begun  time.Time
	IfName string
}

// ID identifies the lost interface.
func (l *Loss) ID() LinkID { return LinkID{l.Sandbox.Key, l.Sandbox.Begun, l.Attachment.IfName} }

// New returns a Watcher. It does nothing before Run.
func New(opts Options, log *slog.Logger) *Watcher {
	return &Watcher{opts: opts, log: log, wake: wake.New(), synced: make(chan struct{})}
}

// Wake signals that records or pods have changed. It does not block.
func (w *Watcher) Wake() { w.wake.Raise() }

// Synced is closed after the first check.
func (w *Watcher) Synced() <-chan struct{} { return w.synced }

// Cause returns why an interface of a sandbox is lost, or "" if it is not.
func (w *Watcher) Cause(s *recordwatch.Sandbox, ifName string) string {
	w.mu.Lock()
	defer w.mu.Unlock()
	if l := w.links[LinkID{s.Key, s.Begun, ifName}]; l != nil && l.loss != nil {
		return l.loss.Cause
	}
	return ""
}

// Losses returns the lost interfaces, ordered by sandbox and name.
func (w *Watcher) Losses() []Loss {
	w.mu.Lock()
	defer w.mu.Unlock()
	var all []Loss
	for _, l := range w.links {
		if l.loss != nil {
			all = append(all, *l.loss)
		}
	}
	slices.SortFunc(all, func(a, b Loss) int {
		return cmp.Or(cmp.Compare(a.Sandbox.Key, b.Sandbox.Key), cmp.Compare(a.Attachment.IfName, b.Attachment.IfName))
	})
	return all
}

// Counts returns how many interfaces running pods lack now, and how many they have lost since the start.
func (w *Watcher) Counts() (lost int, total uint64) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.lost, w.total
}

// Run follows the host's links until ctx is canceled.
func (w *Watcher) Run(ctx context.Context) error {
	var group sync.WaitGroup
	defer group.Wait()
	group.Go(func() {
		if err := kernel.WatchLinks(ctx, w.Wake); err != nil {
			w.log.Warn("cannot follow the host's links; checking for lost interfaces once a minute", "error", err)
		}
	})
	select {
	case <-w.opts.Records.Synced():
	case <-ctx.Done():
		return nil
	}
	w.check(ctx)
	close(w.synced)
	for w.wake.Await(ctx, resyncInterval, quiet) {
		w.check(ctx)
	}
	return nil
}

// check compares the records with the host's links. The records are read first, so that the listing
// has the host link of every interface that still exists.
func (w *Watcher) check(ctx context.Context) {
	sandboxes := w.sandboxes()
	var host hostLinks
	if len(sandboxes) > 0 {
		var err error
		if host, err = kernel.HostLinks(); err != nil {
			w.log.Warn("cannot check for lost interfaces", "error", err)
			return
		}
	}
	links := map[LinkID]*watchedLink{}
	for _, s := range sandboxes {
		for i, base := range s.Bases {
			if a := &s.Attachments[i]; (base.Index != 0 || base.Name != "") && a.Present(s.Body.Plugged) {
				links[LinkID{s.Key, s.Begun, a.IfName}] = w.checkLink(ctx, s, i, host)
			}
		}
	}
	w.publish(links)
}

// sandboxes returns each pod's newest sandbox, if it has a Base. Those that the runtime created in
// another network namespace than the agent's have their host links there.
func (w *Watcher) sandboxes() []*recordwatch.Sandbox {
	network := proc.OwnNetworkPrefix()
	return slices.DeleteFunc(w.opts.Records.Sandboxes(), func(s *recordwatch.Sandbox) bool {
		newer := slices.ContainsFunc(w.opts.Records.ByPod(s.PodUID), func(x *recordwatch.Sandbox) bool {
			return !x.Dead && recordwatch.Older(s, x) < 0
		})
		hasBase := slices.ContainsFunc(s.Bases, func(b recordwatch.Base) bool { return b != recordwatch.Base{} })
		return newer || !hasBase || s.Dead || s.PodName == "" || !strings.HasPrefix(s.Body.Host, network)
	})
}

// checkLink returns the new state of attachment i.
func (w *Watcher) checkLink(ctx context.Context, s *recordwatch.Sandbox, i int, host hostLinks) *watchedLink {
	l := newWatchedLink(s.Bases[i], host)
	was := w.links[LinkID{s.Key, s.Begun, s.Attachments[i].IfName}] // only this goroutine writes w.links
	if was != nil && was.recorded == l.recorded {
		l = *was
	}
	loss := lossOf(l.base, host)
	if loss == nil || w.opts.IgnoreLosses || l.loss == nil && !w.confirm(ctx, s, i) {
		l.loss, l.announced = nil, time.Time{}
		return &l
	}
	if l.loss == nil {
		l.since = time.Now()
	}
	loss.Sandbox, loss.Attachment = s, &s.Attachments[i]
	l.loss = loss
	return &l
}

// confirm reports whether the record still has the attachment. weft-cni records that it is undoing one
// before it deletes the link.
func (w *Watcher) confirm(ctx context.Context, s *recordwatch.Sandbox, i int) bool {
	now, err := w.opts.Records.Refresh(ctx, s.Key)
	return err == nil && now != nil && i < len(now.Bases) && now.Bases[i] == s.Bases[i] &&
		now.Attachments[i].IfName == s.Attachments[i].IfName && now.Attachments[i].Present(now.Body.Plugged)
}

// publish emits the events for a new state and then makes it visible.
func (w *Watcher) publish(links map[LinkID]*watchedLink) {
	var changed []string
	lost, fresh := 0, uint64(0)
	for id, l := range links {
		was := cmp.Or(w.links[id], &watchedLink{})
		if was.loss != nil && l.loss == nil {
			changed = append(changed, was.loss.Sandbox.PodUID)
			w.emit(was.loss, planner.ReasonRestored, describe(was.loss.Attachment)+": the interface is back"+noticed(time.Now()))
		}
		if l.loss == nil {
			continue
		}
		changed = append(changed, l.loss.Sandbox.PodUID)
		pod, running := w.opts.Running(refOf(l.loss.Sandbox))
		if !running {
			continue
		}
		remedy := w.manualRemedy(l.base, pod)
		l.loss.Repairable = remedy == "" && !l.loss.waiting
		if lost++; l.announced.IsZero() {
			fresh++
		}
		if time.Since(l.announced) >= repeatInterval {
			l.announced = time.Now()
			w.emit(l.loss, planner.ReasonLost, l.message(remedy))
		}
	}
	for id, was := range w.links {
		if links[id] == nil && was.loss != nil { // the network was detached, or attached again
			changed = append(changed, was.loss.Sandbox.PodUID)
		}
	}
	w.mu.Lock()
	w.links, w.lost, w.total = links, lost, w.total+fresh
	w.mu.Unlock()
	for _, uid := range changed {
		w.opts.Changed(uid)
	}
}

func (w *Watcher) emit(l *Loss, reason, message string) {
	w.log.Info("the state of a pod's interface changed", "pod", l.Sandbox.PodNamespace+"/"+l.Sandbox.PodName, "reason", message)
	w.opts.Emit(refOf(l.Sandbox), planner.Event{Reason: reason, Message: cnierr.Bound(message, planner.MaxMessage)})
}

func refOf(s *recordwatch.Sandbox) planner.PodRef {
	return planner.PodRef{Namespace: s.PodNamespace, Name: s.PodName, UID: s.PodUID}
}
