// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package applier

import (
	"context"
	"maps"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/weftnet/weft/internal/cni/node/linkwatch"
	"github.com/weftnet/weft/internal/cni/planner"
	"github.com/weftnet/weft/internal/cni/protocol/apply"
	"github.com/weftnet/weft/internal/host/journal"
	"github.com/weftnet/weft/internal/wake"
)

const (
	// maxRepairs is how many pods are repaired at once. Most of an IPv6 repair is a wait for duplicate
	// address detection.
	maxRepairs = 8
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
	states := map[linkwatch.LinkID]*repairState{}
	for interval := time.Duration(0); a.lossChanged.Await(ctx, interval, 0); {
		interval = repairMemory
		lost, due := map[linkwatch.LinkID]bool{}, map[journal.Key][]linkwatch.Loss{}
		for _, l := range a.opts.Losses() {
			lost[l.ID()] = true
			// A new link would not be connected to a VM, and would answer for its address.
			if req, ok := a.opts.Requested(refOf(l.Sandbox)); !ok || req.Launcher || l.Waiting {
				continue
			}
			if state := states[l.ID()]; state == nil || state.needed != l.Needed {
				states[l.ID()] = &repairState{needed: l.Needed}
			}
			if interval = minRepairBackoff; !time.Now().Before(states[l.ID()].until) {
				due[l.Sandbox.Key] = append(due[l.Sandbox.Key], l)
			}
		}
		maps.DeleteFunc(states, func(id linkwatch.LinkID, s *repairState) bool { return !lost[id] && time.Since(s.until) > repairMemory })
		var group errgroup.Group
		group.SetLimit(maxRepairs)
		for _, losses := range due {
			group.Go(func() error {
				for _, l := range losses {
					a.repair(ctx, l, states[l.ID()])
				}
				return nil
			})
		}
		_ = group.Wait() // no repair returns an error
	}
	return nil
}

// repair asks weft-cni to create one interface again, and emits an event for each new failure.
func (a *Applier) repair(ctx context.Context, l linkwatch.Loss, state *repairState) {
	s, lost := l.Sandbox, apply.Lost{IfName: l.Attachment.IfName, Unbridged: l.Unbridged}
	if link := l.Attachment.Link; link != nil {
		lost.Index = link.Index
	}
	answer, err := a.opts.Runner.Do(ctx, s.Body.Host, apply.Request{Task: apply.Repair, Key: s.Key, Begun: s.Begun, Lost: lost})
	state.until = time.Now().Add(wake.Backoff{Min: minRepairBackoff, Max: maxBackoff}.Delay(state.tries))
	state.tries++
	var reason string
	switch {
	case ctx.Err() != nil:
		return // the next agent retries
	case err != nil:
		reason = err.Error()
	case answer.Outcome == apply.Unsure:
		reason = "the agent cannot enter the host's namespaces. Recreate the pod, or enable hot-plug (Helm: upkeep.hotPlug; kustomize: the upkeep component)."
	default:
		reason = strings.Join(answer.Failed, "; ")
	}
	if reason != "" && reason != state.reason {
		a.log.Warn("cannot restore a lost interface; retrying", "pod", s.PodNamespace+"/"+s.PodName, "reason", reason)
		a.opts.Emit(refOf(s), planner.Event{
			Reason:  planner.ReasonFailed,
			Message: bounded("network " + l.Attachment.Network + ", interface " + lost.IfName + ": cannot restore the lost interface: " + reason),
		})
	}
	state.reason = reason
}
