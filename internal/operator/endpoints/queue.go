// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package endpoints

import (
	"time"

	toolscache "k8s.io/client-go/tools/cache"
	"k8s.io/client-go/util/workqueue"

	"github.com/weftnet/weft/internal/operator/cache"
)

// Limits of the delay before a failed Service is retried.
const (
	firstRetry = 10 * time.Millisecond
	lastRetry  = time.Minute
)

// A task syncs the named Service or, if it has a pod, queues the Services that select the pod.
type task struct {
	toolscache.ObjectName

	pod *cache.Pod
}

func newQueue() workqueue.TypedRateLimitingInterface[task] {
	fair := workqueue.NewTypedWithConfig(workqueue.TypedQueueConfig[task]{Queue: &roundRobin{waiting: map[string][]task{}}})
	return workqueue.NewTypedRateLimitingQueueWithConfig(workqueue.NewTypedItemExponentialFailureRateLimiter[task](firstRetry, lastRetry),
		workqueue.TypedRateLimitingQueueConfig[task]{DelayingQueue: workqueue.NewTypedDelayingQueueWithConfig(workqueue.TypedDelayingQueueConfig[task]{Queue: fair})})
}

// roundRobin is a workqueue.Queue in which a task waits for at most one task of each other namespace,
// after those of its own.
type roundRobin struct {
	turns   []string // the keys of waiting
	waiting map[string][]task
	length  int
}

// Touch implements workqueue.Queue.
func (*roundRobin) Touch(task) {}

// Len implements workqueue.Queue.
func (r *roundRobin) Len() int { return r.length }

// Push implements workqueue.Queue.
func (r *roundRobin) Push(t task) {
	if r.waiting[t.Namespace] == nil {
		r.turns = append(r.turns, t.Namespace)
	}
	r.waiting[t.Namespace] = append(r.waiting[t.Namespace], t)
	r.length++
}

// Pop implements workqueue.Queue.
func (r *roundRobin) Pop() task {
	namespace := r.turns[0]
	tasks := r.waiting[namespace]
	r.turns = r.turns[1:]
	r.length--
	if len(tasks) == 1 {
		delete(r.waiting, namespace)
	} else {
		r.turns = append(r.turns, namespace)
		r.waiting[namespace] = tasks[1:]
	}
	return tasks[0]
}
