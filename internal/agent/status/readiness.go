// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

// Package status holds the agent's recent calls and errors, and the conditions behind /readyz, the debug
// socket and the decision to publish the conflist. The conditions are, in startup order:
//
//	records_loaded      the attachment records have been read
//	caches_synced       the node's pods and all NADs have been listed
//	planner_listening   the planner socket accepts connections
//	primary_conf        the pod network's CNI configuration is valid
//	conf_published      Weft's conflist is in place
//	network_driver      if enabled: claims are recovered and the driver is registered
//	token_accepted      only after a refusal: the API server accepts the agent's token
//
// Conditions start out false. The conflist is first published when all earlier conditions hold, so the
// runtime calls Weft only once it can answer; it is not withdrawn later. Losing the API server after
// the first sync does not affect readiness.
package status

import (
	"slices"
	"sync"
	"time"

	"github.com/weftnet/weft/internal/agent/debug"
)

// The agent's conditions.
const (
	RecordsLoaded    = "records_loaded"
	CachesSynced     = "caches_synced"
	PlannerListening = "planner_listening"
	PrimaryConf      = "primary_conf"
	ConfPublished    = "conf_published"
	// NetworkDriver is added last, and only if the driver is enabled, so nothing waits for it.
	NetworkDriver = "network_driver"
	// TokenAccepted is added when it first fails.
	TokenAccepted = "token_accepted"
)

// Order lists the agent's conditions in the order of start-up.
var Order = []string{RecordsLoaded, CachesSynced, PlannerListening, PrimaryConf, ConfPublished}

// notYet is the reason of a condition that has never been set.
const notYet = "still starting"

// Tracker holds the conditions. It is safe for concurrent use.
type Tracker struct {
	now func() time.Time

	mu      sync.Mutex
	all     []debug.Condition
	stopped string
	changed chan struct{}
}

// NewTracker returns a Tracker with the named conditions, all false.
func NewTracker(now func() time.Time, names ...string) *Tracker {
	m := &Tracker{now: now, changed: make(chan struct{})}
	for _, name := range names {
		m.add(name)
	}
	return m
}

// add appends a condition and returns its index.
func (t *Tracker) add(name string) int {
	t.all = append(t.all, debug.Condition{Name: name, Why: notYet, Since: t.now()})
	return len(t.all) - 1
}

// Set updates a condition. An unknown name is appended.
func (t *Tracker) Set(name string, ok bool, why string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	i := t.index(name)
	known := i >= 0
	if !known {
		i = t.add(name)
	}
	switch {
	case ok:
		why = ""
	case why == "":
		why = "pending"
	}
	c := &t.all[i]
	if known && c.OK == ok && c.Why == why {
		return
	}
	if c.OK != ok {
		c.OK = ok
		c.Since = t.now()
	}
	c.Why = why
	t.notify()
}

// Stop makes the agent permanently not ready. The first reason is kept.
func (t *Tracker) Stop(why string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.stopped == "" {
		t.stopped = "stopping: " + why
		t.notify()
	}
}

// Ready reports whether all conditions hold, with one reason for each that does not.
func (t *Tracker) Ready() (ready bool, reasons []string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.stopped != "" {
		reasons = append(reasons, t.stopped)
	}
	for _, c := range t.all {
		if !c.OK {
			reasons = append(reasons, c.Name+": "+c.Why)
		}
	}
	return len(reasons) == 0, reasons
}

// Reached reports whether all conditions before name hold and Stop has not been called.
func (t *Tracker) Reached(name string) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	i := t.index(name)
	if t.stopped != "" || i < 0 {
		return false
	}
	return !slices.ContainsFunc(t.all[:i], func(c debug.Condition) bool { return !c.OK })
}

// Conditions returns a copy of the conditions, in order.
func (t *Tracker) Conditions() []debug.Condition {
	t.mu.Lock()
	defer t.mu.Unlock()
	return slices.Clone(t.all)
}

// Changed returns a channel that the next change closes. Call it before reading the state, so that no
// change is missed.
func (t *Tracker) Changed() <-chan struct{} {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.changed
}

func (t *Tracker) index(name string) int {
	return slices.IndexFunc(t.all, func(c debug.Condition) bool { return c.Name == name })
}

func (t *Tracker) notify() {
	close(t.changed)
	t.changed = make(chan struct{})
}
