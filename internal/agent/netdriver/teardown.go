// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package netdriver

import (
	"cmp"
	"context"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/weftnet/weft/internal/agent/cni/recordwatch"
	"github.com/weftnet/weft/internal/host/journal"
	"github.com/weftnet/weft/internal/wake"
)

// attachments is implemented by *recordwatch.Observer.
type attachments interface {
	Notify(f func(podUID string))
	ByPod(uid string) []*recordwatch.Sandbox
	Refresh(ctx context.Context, key journal.Key) (*recordwatch.Sandbox, error)
}

// detacher returns devices to the host. It is implemented by *handover.Handover.
type detacher interface {
	DetachIf(ctx context.Context, sandboxID string, over func() bool) error
}

// teardown returns a sandbox's devices to the host when its CNI record is being deleted or is gone. It
// has to watch the records because a CNI DEL does not contact the agent.
type teardown struct {
	records attachments
	wake    wake.Signal

	mu      sync.Mutex
	changed map[string]map[journal.Key]string // container IDs seen since the last pass, by pod UID and record

	// seen is keyed by pod UID. Only run uses it.
	seen map[string]map[journal.Key]*trackedSandbox
}

type trackedSandbox struct {
	id       string
	detached bool
}

func newTeardown(records attachments) *teardown {
	t := &teardown{
		records: records,
		wake:    wake.New(),
		changed: map[string]map[journal.Key]string{},
		seen:    map[string]map[journal.Key]*trackedSandbox{},
	}
	records.Notify(t.enqueue)
	return t
}

// enqueue copies the pod's sandbox IDs at once, because a record may be gone before run sees it.
func (t *teardown) enqueue(podUID string) {
	all := t.records.ByPod(podUID)
	t.mu.Lock()
	if t.changed[podUID] == nil {
		t.changed[podUID] = map[journal.Key]string{}
	}
	for _, s := range all {
		t.changed[podUID][s.Key] = s.Body.Sandbox.ContainerID
	}
	t.mu.Unlock()
	t.wake.Raise()
}

// The timeout and retry interval for returning one sandbox's devices.
const (
	detachTimeout = 10 * time.Second
	detachPause   = 5 * time.Second
)

func (t *teardown) run(ctx context.Context, d detacher, log *slog.Logger) {
	var retry <-chan time.Time
	pending := map[string]bool{} // UIDs of the pods that have changed, or whose last pass failed
	for {
		select {
		case <-ctx.Done():
			return
		case <-t.wake:
		case <-retry:
		}

		for uid, sandboxes := range t.takeChanged() {
			t.track(uid, sandboxes)
			pending[uid] = true
		}

		retry = nil
		for _, uid := range slices.Sorted(maps.Keys(pending)) {
			if err := t.reconcile(ctx, uid, d); err != nil && ctx.Err() == nil {
				log.Warn("cannot return devices of a deleted sandbox to the host; retrying", "pod_uid", uid, "error", err, "next", detachPause)
				retry = time.After(detachPause)
				continue
			}
			delete(pending, uid)
		}
	}
}

// takeChanged returns what enqueue has collected since the last call.
func (t *teardown) takeChanged() map[string]map[journal.Key]string {
	t.mu.Lock()
	defer t.mu.Unlock()
	changed := t.changed
	t.changed = map[string]map[journal.Key]string{}
	return changed
}

// track adds sandboxes to seen.
func (t *teardown) track(podUID string, sandboxes map[journal.Key]string) {
	seen := t.seen[podUID]
	if seen == nil {
		seen = map[journal.Key]*trackedSandbox{}
		t.seen[podUID] = seen
	}
	for key, id := range sandboxes {
		if seen[key] == nil {
			seen[key] = &trackedSandbox{id: id}
		}
	}
}

// reconcile detaches the pod's tracked sandboxes whose records are being deleted or are gone.
func (t *teardown) reconcile(ctx context.Context, podUID string, d detacher) (first error) {
	seen := t.seen[podUID]
	present := map[journal.Key]bool{}
	for _, s := range t.records.ByPod(podUID) {
		sandbox := seen[s.Key]
		if sandbox == nil {
			continue // queued for the next pass
		}
		present[s.Key] = true
		if !s.Undoing {
			sandbox.detached = false
			continue
		}
		err := t.detach(ctx, s.Key, sandbox, d)
		first = cmp.Or(first, err)
	}

	for key, sandbox := range seen {
		if present[key] {
			continue
		}
		if err := t.detach(ctx, key, sandbox, d); err != nil {
			first = cmp.Or(first, err)
			continue
		}
		delete(seen, key)
	}

	if len(seen) == 0 {
		delete(t.seen, podUID)
	}
	return first
}

// detach returns a sandbox's devices to the host, unless its ADD has been repeated in the meantime.
func (t *teardown) detach(ctx context.Context, key journal.Key, sandbox *trackedSandbox, d detacher) error {
	if sandbox.detached {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, detachTimeout)
	defer cancel()
	err := d.DetachIf(ctx, sandbox.id, func() bool {
		s, err := t.records.Refresh(ctx, key)
		return err == nil && (s == nil || s.Undoing)
	})
	sandbox.detached = err == nil
	return err
}
