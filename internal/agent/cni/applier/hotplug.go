// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package applier

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/weftnet/weft/internal/agent/cni/recordwatch"
	"github.com/weftnet/weft/internal/cni/cnierr"
	"github.com/weftnet/weft/internal/cni/plan"
	"github.com/weftnet/weft/internal/cni/planner"
	"github.com/weftnet/weft/internal/cni/protocol/apply"
	"github.com/weftnet/weft/internal/cni/selection"
)

// ReasonHotPlugDisabled is the event reason for an annotation change that this agent cannot apply.
const ReasonHotPlugDisabled = "HotPlugDisabled"

// Request is what a running pod asks for.
type Request struct {
	Networks string // the networks annotation
	Launcher bool   // the pod runs a VM, so the attachments that its guest uses are never detached
}

// plugState is the hot-plug state of one sandbox.
type plugState struct {
	backoff
	annotation string // the annotation at the last check
	warned     bool   // ReasonHotPlugDisabled was emitted for this annotation
}

// Wake signals that pods or records have changed. It does not block.
func (a *Applier) Wake() {
	a.wake.Raise()
	a.wakeWaiters.Raise()
}

// Edited signals, in addition to Wake, that a pod's networks annotation has changed. Hot-plug then starts at once,
// unless another edit has just preceded this one. It does not block.
func (a *Applier) Edited() {
	if !a.opts.DisableHotPlug { // a warning can wait until the changes have settled
		a.edited.Raise()
	}
}

// HotPlugCounts returns the number of hot-plug attempts by outcome.
func (a *Applier) HotPlugCounts() map[string]uint64 {
	a.mu.Lock()
	defer a.mu.Unlock()
	return maps.Clone(a.plugs)
}

// RunHotPlug applies annotation changes to running pods until ctx is canceled. With
// Options.DisableHotPlug it only reports them.
func (a *Applier) RunHotPlug(ctx context.Context) error {
	return a.loop(ctx, a.wake, a.edited, func(ctx context.Context) {
		a.reconcileUnattached(ctx)
		a.reconcilePods(ctx)
	})
}

// reconcilePods hot-plugs each pod whose newest sandbox does not match its annotation.
func (a *Applier) reconcilePods(ctx context.Context) {
	present := map[recordID]bool{}
	for _, s := range recordwatch.NewestByPod(a.opts.Records.Sandboxes()) {
		id := recordID{s.Key, s.Begun}
		present[id] = true
		if ctx.Err() != nil || !s.Finished || s.Undoing || s.Body.Host == "" {
			continue
		}
		if req, ok := a.opts.Requested(s.Pod()); ok {
			a.reconcilePod(ctx, id, s, req)
		}
	}
	maps.DeleteFunc(a.pods, func(id recordID, _ *plugState) bool { return !present[id] && ctx.Err() == nil })
}

func (a *Applier) reconcilePod(ctx context.Context, id recordID, s *recordwatch.Sandbox, req Request) {
	p := a.pods[id]
	edited := p != nil && p.annotation != req.Networks
	if p == nil || edited {
		p = &plugState{annotation: req.Networks}
		a.pods[id] = p
	}
	switch {
	case a.opts.DisableHotPlug:
		a.warnDisabled(s, p, req, "hot-plug is disabled. Recreate the pod, or enable cni.hotPlug (Helm: upkeep.hotPlug).")
	case time.Now().Before(p.until):
	case edited || p.tries > 0 || !matches(s, req): // any edit may ask for another MAC or IP, which needs an event
		a.plug(ctx, s, p, req)
	}
}

// warnDisabled emits one event per annotation value that would need hot-plug.
func (a *Applier) warnDisabled(s *recordwatch.Sandbox, p *plugState, req Request, why string) {
	if p.warned || matches(s, req) {
		return
	}
	p.warned = true
	a.opts.Emit(s.Pod(), planner.Event{
		Reason:  ReasonHotPlugDisabled,
		Message: "The change to annotation " + plan.NetworksAnnotation + " was not applied because " + why,
	})
}

// matches reports whether a sandbox has exactly the requested networks and no unfinished attachment.
// An invalid annotation never matches, so that the apply request reports the error.
func matches(s *recordwatch.Sandbox, req Request) bool {
	want, _, err := selection.Lenient(req.Networks)
	if err != nil {
		return false
	}
	for i := range s.Attachments {
		a := &s.Attachments[i]
		switch {
		case a.Pending() && !a.Done:
			return false
		case a.Selected && a.Done && !a.Undone:
			j := slices.IndexFunc(want, func(e selection.Element) bool {
				return (cmp.Or(e.Namespace, s.PodNamespace)+"/"+e.Name == a.Network && e.Interface == a.Asked) || (req.Launcher && e.Interface == a.IfName)
			})
			if j >= 0 {
				want = slices.Delete(want, j, j+1)
			} else if !req.Launcher || !apply.HasPCIDevice(&a.Attachment) {
				return false
			}
		}
	}
	return len(want) == 0
}

// plug applies one pod's annotation and emits events for changes that could not be made.
func (a *Applier) plug(ctx context.Context, s *recordwatch.Sandbox, p *plugState, req Request) {
	res, err := a.opts.Runner.Do(ctx, s.Body.Host, apply.Request{Task: apply.Plug, Key: s.Key, Begun: s.Begun, Launcher: req.Launcher})
	if ctx.Err() != nil {
		return // the next agent retries
	}
	a.opts.Records.Flush(ctx) // so that network-status follows at once

	outcome, reason := string(res.Outcome), res.Reason
	switch {
	case err != nil:
		outcome, reason = "failed", err.Error()
	case len(res.Failed) > 0:
		outcome, reason = "failed", strings.Join(res.Failed, "; ")
	case res.Outcome == apply.Unsure:
		a.warnDisabled(s, p, req, "the agent cannot enter the host's namespaces, which cni.hotPlug requires. "+
			"Recreate the pod, or enable hot-plug (Helm: upkeep.hotPlug; kustomize: the upkeep component).")
	}

	a.mu.Lock()
	a.plugs[outcome]++
	a.mu.Unlock()

	pod := s.PodNamespace + "/" + s.PodName
	if len(res.Attached)+len(res.Detached) > 0 {
		a.log.Info("updated the networks of a running pod", "pod", pod, "attached", res.Attached, "detached", res.Detached)
	}
	if len(res.Changed) > 0 {
		a.opts.Emit(s.Pod(), planner.Event{Reason: planner.ReasonQuestioned, Message: bounded(strings.Join(res.Changed, "; "))})
	}

	if outcome == string(apply.Done) || outcome == string(apply.Gone) {
		p.backoff = backoff{}
		return
	}
	if len(res.Failed) > 0 || err != nil {
		a.opts.Emit(s.Pod(), planner.Event{Reason: planner.ReasonFailed, Message: bounded(reason), Detail: res.Detail})
	}
	if isNew := p.postpone(outcome, reason); isNew {
		a.log.Warn("cannot apply the networks annotation to a running pod; retrying", "pod", pod, "outcome", outcome, "reason", reason)
	}
}

func bounded(text string) string { return cnierr.Bound(text, planner.MaxMessage) }
