// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package report

import (
	"time"

	"k8s.io/apimachinery/pkg/util/resourceversion"
	v1 "kubevirt.io/api/core/v1"

	"github.com/weftnet/weft/internal/vm/source"
	"github.com/weftnet/weft/internal/wake"
	"github.com/weftnet/weft/vmistatus"
)

// change classifies the difference between two statuses.
type change uint8

const (
	unchanged change = iota
	minor
	major // affects how the VM is reached
)

// changeOf returns major if a named interface appeared, disappeared, or changed its link state or
// first address.
func changeOf(before, after []vmistatus.Interface) change {
	if vmistatus.Equal(before, after) {
		return unchanged
	}
	type reach struct{ link, ip string }
	had := map[string]reach{}
	for i := range before {
		had[before[i].Name] = reach{before[i].LinkState, before[i].IP}
	}
	delete(had, "") // guest-only entries
	for i := range after {
		e := &after[i]
		if e.Name == "" {
			continue
		}
		if was, ok := had[e.Name]; !ok || was != (reach{e.LinkState, e.IP}) {
			return major
		}
		delete(had, e.Name)
	}
	if len(had) > 0 {
		return major
	}
	return minor
}

// writeLimiter limits the API writes for one VMI, because a guest can trigger them at will. It backs
// off further when writes are rejected or another writer keeps overwriting them.
type writeLimiter struct {
	at       time.Time // time of the last successful write
	version  string    // resourceVersion after that write
	last     []vmistatus.Interface
	replaced int
	pace     source.Pace
	reserve  source.Pace // extra budget for major changes
	refusals int         // rejected writes since the last success
	failed   time.Time   // time of the last rejection
}

// newWriteLimiter allows a short burst, as when a VM starts, then one write every 30 seconds. A
// delayed write uses the latest data, so the final change is never lost.
func newWriteLimiter() writeLimiter {
	const every, burst, reserve = 30 * time.Second, 5, 3
	return writeLimiter{pace: source.Pace{Every: every, Burst: burst}, reserve: source.Pace{Every: every, Burst: reserve}}
}

const (
	firstWait = 5 * time.Second
	lastWait  = 10 * time.Minute
	// maxOverwrites is how often the status may be overwritten before the backoff starts.
	maxOverwrites = 3
)

func (w *writeLimiter) attempted(what change, now time.Time) {
	if what == major && w.pace.Wait(now) > 0 {
		w.reserve.Done(now)
		return
	}
	w.pace.Done(now)
}

func (w *writeLimiter) refused(now time.Time) {
	w.refusals++
	w.failed = now
}

func (w *writeLimiter) wrote(made string, value []vmistatus.Interface, now time.Time) {
	w.at = now
	w.version = made
	w.last = value
	w.refusals = 0
}

// wait returns the delay before the VMI's status may be written.
func (w *writeLimiter) wait(vmi *v1.VirtualMachineInstance, what change, now time.Time) time.Duration {
	differs := what != unchanged
	// After an etcd restore, the VMI may never reach the version of our last write.
	if order, err := resourceversion.CompareResourceVersion(vmi.ResourceVersion, w.version); err == nil && order < 0 && now.Sub(w.at) < lastWait {
		return firstWait // the cache has not seen our last write yet
	}
	stands := w.last != nil && vmistatus.Equal(vmi.Status.Interfaces, w.last)
	if w.last != nil && differs && !stands {
		w.replaced++
		w.last = nil // count each overwrite once
	}
	if quiet := now.Sub(w.at); quiet > 2*lastWait || (stands && quiet >= lastWait) {
		w.replaced = 0
	}
	if !differs {
		w.refusals = 0
	}
	return w.delay(what, now)
}

// delay returns how long the rate limit and the backoff hold back a write.
func (w *writeLimiter) delay(what change, now time.Time) time.Duration {
	wait := w.pace.Wait(now)
	if what == major {
		wait = min(wait, w.reserve.Wait(now))
	}
	if w.refusals > 0 {
		wait = max(wait, w.failed.Add(backoff(w.refusals-1)).Sub(now))
	}
	if w.replaced >= maxOverwrites {
		wait = max(wait, w.at.Add(backoff(w.replaced-maxOverwrites)).Sub(now))
	}
	return wait
}

// backoff returns the delay after failure number n, counting from 0.
func backoff(n int) time.Duration {
	return wake.Backoff{Min: firstWait, Max: lastWait}.Delay(n)
}
