// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package applier

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/weftnet/weft/internal/agent/cni/recordwatch"
	"github.com/weftnet/weft/internal/cni/planner"
	"github.com/weftnet/weft/internal/cni/protocol/apply"
	"github.com/weftnet/weft/internal/cni/waiter"
	"github.com/weftnet/weft/internal/host/kernel"
)

// ReasonVMCutOff is the event reason for a migration's target pod whose silence this agent cannot end.
const ReasonVMCutOff = "VMCutOff"

// RunWaiters replaces killed "weft-cni unsilence" processes until ctx is canceled. A restart of CRI-O kills
// them, because they are in its cgroup. dir is the directory of the agent's socket.
func (a *Applier) RunWaiters(ctx context.Context, dir string) error {
	retries := map[string]*backoff{} // by file
	return a.loop(ctx, a.wakeWaiters, nil, func(ctx context.Context) {
		killed, err := waiter.Killed(dir)
		if err != nil {
			a.log.Warn("cannot check the processes that wait for migrating VMs", "error", err)
			return
		}
		pending := map[string]*backoff{}
		for _, w := range killed {
			retry := retries[w.Path]
			if retry == nil {
				retry = &backoff{}
			}
			if settled := a.replaceWaiter(ctx, w, retry); !settled {
				pending[w.Path] = retry
			} else if err := os.Remove(w.Path); err != nil {
				a.log.Warn("cannot remove the file of a killed process", "error", err)
			}
		}
		retries = pending
	})
}

// replaceWaiter returns true once a new process runs, or none is needed.
func (a *Applier) replaceWaiter(ctx context.Context, w waiter.Abandoned, retry *backoff) (settled bool) {
	if time.Since(w.Renewed) > kernel.MaxSilence {
		return true // the kernel has ended the silence
	}
	sandboxes := a.opts.Records.Sandboxes()
	i := slices.IndexFunc(sandboxes, func(s *recordwatch.Sandbox) bool { return s.Key == w.Key && s.Finished && !s.Undoing && !s.Dead })
	if i < 0 || time.Now().Before(retry.until) {
		return false
	}
	s := sandboxes[i]
	pod := s.PodNamespace + "/" + s.PodName
	res, err := a.opts.Runner.Do(ctx, s.Body.Host, apply.Request{Task: apply.Unsilence, Key: s.Key, Begun: s.Begun, Silent: w.IfNames})
	var why string
	switch {
	case ctx.Err() != nil, res.Outcome == apply.Busy:
		return false
	case err != nil:
		why = err.Error()
	case res.Outcome == apply.Unsure:
		why = "it cannot enter the host's namespaces"
	default:
		a.log.Info("handled a killed process that waited for a migrating VM", "pod", pod, "outcome", string(res.Outcome))
		return true
	}
	if isNew := retry.postpone(ReasonVMCutOff, why); isNew {
		a.log.Warn("cannot end the silence of a migration's target pod", "pod", pod, "reason", why)
		a.opts.Emit(s.Pod(), planner.Event{Reason: ReasonVMCutOff, Message: cutOffMessage(w, why)})
	}
	return false
}

func cutOffMessage(w waiter.Abandoned, why string) string {
	return bounded(fmt.Sprintf("Once the VM runs in this pod, it is unreachable on %s until %s, unless its binding bridges the link. "+
		"Restart the VM, or give the agent the privileges to repair this (Helm: upkeep.enabled; kustomize: the upkeep component). "+
		"The process that waited for the VM was killed, as by a restart of CRI-O, and the agent cannot replace it: %s",
		strings.Join(w.IfNames, ", "), w.Renewed.Add(kernel.MaxSilence).UTC().Format(time.RFC3339), why))
}
