// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package podstatus

import (
	"slices"
	"sync"
	"time"

	"k8s.io/client-go/util/workqueue"

	"github.com/weftnet/weft/internal/wake"
)

// The retry delay doubles from minBackoff to maxBackoff. Jitter shortens it by up to half.
const (
	minBackoff = 250 * time.Millisecond
	maxBackoff = time.Minute
)

// queue is a client-go work queue of pod UIDs with two additions: a pod whose ADD is waiting goes
// first, and only such a pod skips its backoff.
type queue struct {
	work workqueue.TypedInterface[string]

	mu    sync.Mutex // never held while calling work, whose Get takes it through Pop
	items map[string]*item
}

// item is a pod with outstanding work.
type item struct {
	since     time.Time
	urgent    bool
	dirty     bool // added since a worker last took it
	failures  int
	notBefore time.Time
	retry     *time.Timer // queues the pod at notBefore
}

// requeue is the result of a reconcile. The zero value means that the pod is done.
type requeue struct {
	failed  bool
	after   time.Duration // minimum delay after a failure
	recheck time.Duration // if positive, check again after a success
}

func newQueue() *queue {
	q := &queue{items: map[string]*item{}}
	q.work = workqueue.NewTypedWithConfig(workqueue.TypedQueueConfig[string]{Queue: &urgentFirst{q: q}})
	return q
}

func (q *queue) add(uid string, urgent bool) {
	q.mu.Lock()
	it := q.items[uid]
	if it == nil {
		it = &item{since: time.Now()}
		q.items[uid] = it
	}
	it.dirty = true
	it.urgent = it.urgent || urgent
	q.mu.Unlock()
	q.work.Add(uid)
}

// next blocks until a pod is due. ok is false after close.
func (q *queue) next() (uid string, ok bool) {
	for {
		uid, _ := q.work.Get()
		if q.work.ShuttingDown() {
			return "", false
		}
		if q.take(uid) {
			return uid, true
		}
		q.work.Done(uid) // if it is backing off, the timer from done adds it again
	}
}

func (q *queue) take(uid string) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	it := q.items[uid]
	if it == nil || (!it.urgent && time.Now().Before(it.notBefore)) {
		return false
	}
	if it.retry != nil {
		it.retry.Stop()
	}
	it.dirty, it.urgent = false, false
	return true
}

// done finishes a pod that next returned.
func (q *queue) done(uid string, when requeue) {
	// This is deferred first, so that it runs after mu is unlocked. work holds its own lock while Pop takes mu,
	// and taking them in the other order could deadlock.
	defer q.work.Done(uid)
	q.mu.Lock()
	defer q.mu.Unlock()
	switch it := q.items[uid]; {
	case when.failed:
		it.failures++
		delay := min(max(when.after, backoff(it.failures)), maxBackoff)
		it.notBefore = time.Now().Add(delay)
		it.retry = time.AfterFunc(delay, func() { q.work.Add(uid) })
	case it.dirty:
		*it = item{since: time.Now(), dirty: true, urgent: it.urgent}
	default:
		delete(q.items, uid)
		if when.recheck > 0 {
			time.AfterFunc(when.recheck, func() { q.add(uid, false) })
		}
	}
}

func backoff(failures int) time.Duration {
	return wake.Backoff{Min: minBackoff, Max: maxBackoff, Jitter: -0.5}.Delay(failures - 1)
}

func (q *queue) lag() (pending int, oldest time.Duration) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for _, it := range q.items {
		oldest = max(oldest, time.Since(it.since))
	}
	return len(q.items), oldest
}

func (q *queue) close() { q.work.ShutDown() }

// urgentFirst orders the work queue. A linear search is enough for the pods of one node.
type urgentFirst struct {
	q    *queue
	uids []string
}

// Touch implements workqueue.Queue.
func (u *urgentFirst) Touch(string) {}

// Push implements workqueue.Queue.
func (u *urgentFirst) Push(uid string) { u.uids = append(u.uids, uid) }

// Len implements workqueue.Queue.
func (u *urgentFirst) Len() int { return len(u.uids) }

// Pop returns the oldest urgent pod, or else the oldest pod.
func (u *urgentFirst) Pop() string {
	u.q.mu.Lock()
	defer u.q.mu.Unlock()
	i := max(0, slices.IndexFunc(u.uids, func(uid string) bool { return u.q.items[uid] != nil && u.q.items[uid].urgent }))
	uid := u.uids[i]
	u.uids = slices.Delete(u.uids, i, i+1)
	return uid
}
