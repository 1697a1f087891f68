// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package applier

import (
	"context"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/weftnet/weft/internal/agent/cni/linkwatch"
	"github.com/weftnet/weft/internal/cause"
	"github.com/weftnet/weft/internal/cni/planner"
	"github.com/weftnet/weft/internal/cni/protocol/apply"
	"github.com/weftnet/weft/internal/host/journal"
	"github.com/weftnet/weft/internal/wake"
)

const (
	// sharedRepairs is how many repairs any networks can run at once. Most of an IPv6 repair is a wait for
	// duplicate address detection.
	sharedRepairs = 8
	// maxRepairs adds room for one repair each of networks that have none running, so that a network
	// whose plugin hangs does not delay them.
	maxRepairs = 2 * sharedRepairs
	// minRepairBackoff is short, because the host's network manager may still be configuring the link.
	minRepairBackoff = time.Second
	// repairMemory is how long a backoff outlasts its loss. It slows down a conflict with a program that
	// keeps deleting the link.
	repairMemory = time.Minute
)

// repairState is the retry state of one interface.
type repairState struct {
	needed linkwatch.HostLink
	until  time.Time
	tries  int
	reason string // of the last failure
}

// WakeRepair signals that the losses have changed. It does not block.
func (a *Applier) WakeRepair() { a.lossChanged.Raise() }

// RunRepair attaches lost interfaces again until ctx is canceled.
func (a *Applier) RunRepair(ctx context.Context) error {
	var group sync.WaitGroup
	defer group.Wait()

	states := map[linkwatch.LinkID]*repairState{}
	// running holds the network that is being repaired in each sandbox. That repair owns the sandbox's
	// states until it sends the key to ended.
	running := map[journal.Key]string{}
	ended := make(chan journal.Key, maxRepairs)
	busy := func(key journal.Key) bool { _, ok := running[key]; return ok }

	for interval := time.Duration(0); a.lossChanged.Await(ctx, interval, 0); {
		for len(ended) > 0 {
			delete(running, <-ended)
		}
		interval = repairMemory
		lost := map[linkwatch.LinkID]bool{}
		for _, l := range a.opts.Losses() {
			lost[l.ID()] = true
			if !l.Repairable || busy(l.Sandbox.Key) {
				continue
			}

			state := states[l.ID()]
			if state == nil || state.needed != l.Needed {
				state = &repairState{needed: l.Needed}
				states[l.ID()] = state
			}
			interval = minRepairBackoff
			if time.Now().Before(state.until) || !hasRoom(running, l.Attachment.Network) {
				continue
			}

			running[l.Sandbox.Key] = l.Attachment.Network
			group.Go(func() {
				a.repair(ctx, l, state)
				ended <- l.Sandbox.Key
				a.WakeRepair()
			})
		}

		maps.DeleteFunc(states, func(id linkwatch.LinkID, s *repairState) bool {
			return !lost[id] && !busy(id.Key) && time.Since(s.until) > repairMemory
		})
	}
	return nil
}

// hasRoom reports whether another repair of a network may start.
func hasRoom(running map[journal.Key]string, network string) bool {
	return len(running) < sharedRepairs || (len(running) < maxRepairs && !slices.Contains(slices.Collect(maps.Values(running)), network))
}

// repair asks weft-cni to create one interface again, and emits an event for each new failure.
func (a *Applier) repair(ctx context.Context, l linkwatch.Loss, state *repairState) {
	s := l.Sandbox
	lost := apply.Lost{IfName: l.Attachment.IfName, Unbridged: l.Unbridged}
	if link := l.Attachment.Link; link != nil {
		lost.Index = link.Index
	}
	res, err := a.opts.Runner.Do(ctx, s.Body.Host, apply.Request{Task: apply.Repair, Key: s.Key, Begun: s.Begun, Lost: lost})
	state.until = time.Now().Add(wake.Backoff{Min: minRepairBackoff, Max: maxBackoff}.Delay(state.tries))
	state.tries++
	var reason string
	switch {
	case ctx.Err() != nil:
		return // the next agent retries
	case err != nil:
		reason = err.Error()
	case res.Outcome == apply.Unsure:
		reason = "the agent cannot enter the host's namespaces. Recreate the pod, or enable hot-plug (Helm: upkeep.hotPlug; kustomize: the upkeep component)."
	default:
		reason = strings.Join(res.Failed, "; ")
	}
	if reason != "" && reason != state.reason {
		a.log.Warn("cannot restore a lost interface; retrying", "pod", s.PodNamespace+"/"+s.PodName, "reason", reason)
		detail := res.Detail.Or(cause.Detail{Cause: cause.InterfaceLost})
		a.opts.Emit(s.Pod(), l.Event(planner.ReasonFailed, "cannot restore the lost interface: "+reason, detail))
	}
	state.reason = reason
}
