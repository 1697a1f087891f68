// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

// Package recordwatch gives the agent a read-only, in-memory view of the attachment records that
// weft-cni writes. It follows them with inotify and a periodic scan.
//
// Invariants:
//   - It takes no file locks and changes nothing in the state directory.
//   - A Sandbox is immutable. It omits the raw network configurations, which can be a MiB each.
//   - A record is read when it appears, then at most once per coalesce interval, or on Refresh
//     and Flush.
//   - An unreadable record is listed and counted, and does not hide the others.
//   - A record's file stays open until it is removed, so that a DEL, which ends by removing it, can
//     still be timed.
//   - Callbacks run without locks held and may read from the Observer.
package recordwatch

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/weftnet/weft/internal/host/journal"
	"github.com/weftnet/weft/internal/host/statedir"
)

var errStopped = errors.New("the record observer has stopped")

// Observer watches the records of one state directory.
type Observer struct {
	// SocketDir is where to look for journal.SharedBootID. Set it before Run.
	SocketDir string

	stateDir string
	dir      string // <stateDir>/attachments
	boot     string
	log      *slog.Logger
	synced   chan struct{}
	ended    chan struct{}
	refresh  chan refreshRequest
	flush    chan chan struct{}
	notify   []func(podUID string)
	touched  []func(journal.Key)
	timings  []func(Timing)
	reads    atomic.Int64 // number of file reads, for tests

	mu    sync.RWMutex // guards the fields below; never held during I/O or callbacks
	views map[journal.Key]fileView
	pods  map[string][]*Sandbox // by pod UID, oldest first
	err   error                 // from the last directory scan
}

// fileView is the published state of one file. Exactly one field is set.
type fileView struct {
	sandbox    *Sandbox
	unreadable *Unreadable
	empty      bool
}

func (v fileView) podUID() string {
	switch {
	case v.sandbox != nil:
		return v.sandbox.PodUID
	case v.unreadable != nil:
		return v.unreadable.PodUID
	}
	return ""
}

// refreshRequest asks the loop to read a record now.
type refreshRequest struct {
	key    journal.Key
	answer chan fileView
}

// Unreadable is a record that cannot be decoded.
type Unreadable struct {
	Key    journal.Key
	PodUID string // empty if unknown
	Newer  bool   // written by a newer Weft version
	Err    error
}

// New returns an Observer for stateDir, which need not exist. It reads nothing before Run.
func New(stateDir string, log *slog.Logger) *Observer {
	stateDir = filepath.Clean(stateDir)
	return &Observer{
		stateDir: stateDir,
		dir:      filepath.Join(stateDir, statedir.Attachments),
		boot:     journal.BootID(),
		log:      log,
		synced:   make(chan struct{}),
		ended:    make(chan struct{}),
		refresh:  make(chan refreshRequest),
		flush:    make(chan chan struct{}),
		views:    map[journal.Key]fileView{},
		pods:     map[string][]*Sandbox{},
	}
}

// Notify registers f to be called when a pod's record is added, changed or removed. f must not block.
// Call Notify before Run.
func (o *Observer) Notify(f func(podUID string)) { o.notify = append(o.notify, f) }

// NotifyKeys registers f to be called when a record may have changed, even if it was removed before it
// could be read. The empty key stands for any record. f must not block. Call NotifyKeys before Run.
func (o *Observer) NotifyKeys(f func(journal.Key)) { o.touched = append(o.touched, f) }

func (o *Observer) notifyKey(key journal.Key) {
	for _, f := range o.touched {
		f(key)
	}
}

// Timings registers f to receive call durations, except those recorded before the first scan, which an
// earlier agent counted. f must not block. Call Timings before Run.
func (o *Observer) Timings(f func(Timing)) { o.timings = append(o.timings, f) }

// Synced is closed after the first complete scan.
func (o *Observer) Synced() <-chan struct{} { return o.synced }

// Err returns the error of the last directory scan.
func (o *Observer) Err() error {
	o.mu.RLock()
	defer o.mu.RUnlock()
	return o.err
}

// Sandboxes returns all readable records, sorted by key.
func (o *Observer) Sandboxes() []*Sandbox {
	o.mu.RLock()
	defer o.mu.RUnlock()
	all := make([]*Sandbox, 0, len(o.views))
	for _, view := range o.views {
		if view.sandbox != nil {
			all = append(all, view.sandbox)
		}
	}
	slices.SortFunc(all, func(a, b *Sandbox) int { return compareKeys(a.Key, b.Key) })
	return all
}

// ByPod returns a pod's sandboxes, oldest first.
func (o *Observer) ByPod(uid string) []*Sandbox {
	o.mu.RLock()
	defer o.mu.RUnlock()
	return slices.Clone(o.pods[uid])
}

// Sandbox returns one record.
func (o *Observer) Sandbox(key journal.Key) (*Sandbox, bool) {
	o.mu.RLock()
	defer o.mu.RUnlock()
	s := o.views[key].sandbox
	return s, s != nil
}

// Unreadable returns the unreadable records, sorted by key.
func (o *Observer) Unreadable() []Unreadable {
	o.mu.RLock()
	defer o.mu.RUnlock()
	var all []Unreadable
	for _, view := range o.views {
		if view.unreadable != nil {
			all = append(all, *view.unreadable)
		}
	}
	slices.SortFunc(all, func(a, b Unreadable) int { return compareKeys(a.Key, b.Key) })
	return all
}

// Refresh reads a record now. It returns nil, nil if the record is missing or empty.
func (o *Observer) Refresh(ctx context.Context, key journal.Key) (*Sandbox, error) {
	if err := key.Validate(); err != nil {
		return nil, err
	}
	q := refreshRequest{key, make(chan fileView, 1)}
	select {
	case o.refresh <- q:
	case <-o.ended:
		return nil, errStopped
	case <-ctx.Done():
		return nil, fmt.Errorf("read record %s: %w", key, context.Cause(ctx))
	}
	select {
	case view := <-q.answer:
		if view.unreadable != nil {
			return nil, view.unreadable.Err
		}
		return view.sandbox, nil
	case <-o.ended:
		return nil, errStopped
	case <-ctx.Done():
		return nil, fmt.Errorf("read record %s: %w", key, context.Cause(ctx))
	}
}

// Flush reads the known records that have changed, without waiting for the coalesce interval. It
// gives up when ctx ends.
func (o *Observer) Flush(ctx context.Context) {
	done := make(chan struct{})
	select {
	case o.flush <- done:
	case <-o.ended:
		return
	case <-ctx.Done():
		return
	}
	select {
	case <-done:
	case <-ctx.Done():
	}
}

// publish replaces the view of key and notifies subscribers.
func (o *Observer) publish(key journal.Key, now fileView) {
	o.mu.Lock()
	was := o.views[key]
	if now == (fileView{}) {
		delete(o.views, key)
	} else {
		o.views[key] = now
	}
	if was.sandbox != nil {
		o.unlist(was.sandbox)
	}
	if now.sandbox != nil && now.sandbox.PodUID != "" {
		list := append(slices.Clone(o.pods[now.sandbox.PodUID]), now.sandbox)
		slices.SortFunc(list, Older)
		o.pods[now.sandbox.PodUID] = list
	}
	o.mu.Unlock()
	o.notifyPod(was.podUID())
	if now.podUID() != was.podUID() {
		o.notifyPod(now.podUID())
	}
}

func (o *Observer) unlist(s *Sandbox) {
	list := slices.DeleteFunc(slices.Clone(o.pods[s.PodUID]), func(x *Sandbox) bool { return x == s })
	o.pods[s.PodUID] = list
	if len(list) == 0 {
		delete(o.pods, s.PodUID)
	}
}

func (o *Observer) notifyPod(podUID string) {
	if podUID == "" {
		return
	}
	for _, f := range o.notify {
		f(podUID)
	}
}

func (o *Observer) emitTimings(all []Timing) {
	for _, t := range all {
		for _, f := range o.timings {
			f(t)
		}
	}
}

// Older orders a pod's sandboxes by start time. Sandboxes that have received a DEL come first
// regardless, because the clock may have been set back.
func Older(a, b *Sandbox) int {
	deleted := func(s *Sandbox) int { return min(s.Deletes, 1) }
	return cmp.Or(cmp.Compare(deleted(b), deleted(a)), a.Begun.Compare(b.Begun), compareKeys(a.Key, b.Key))
}
