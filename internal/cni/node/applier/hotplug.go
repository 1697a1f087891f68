// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package applier

import (
	"context"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/weftnet/weft/internal/cni/cnierr"
	"github.com/weftnet/weft/internal/cni/node/recordwatch"
	"github.com/weftnet/weft/internal/cni/planner"
	"github.com/weftnet/weft/internal/cni/protocol/apply"
	"github.com/weftnet/weft/internal/cni/selection"
)

// plugState is the hot-plug state of one sandbox.
type plugState struct {
	backoff
	annotation string // the annotation at the last check
}

// Wake signals that pods or records have changed. It does not block.
func (a *Applier) Wake() { a.wake.Raise() }

// HotPlugCounts returns the number of hot-plug attempts by outcome.
func (a *Applier) HotPlugCounts() map[string]uint64 {
	a.mu.Lock()
	defer a.mu.Unlock()
	return maps.Clone(a.plugs)
}

// RunHotPlug applies annotation changes to running pods until ctx is canceled.
func (a *Applier) RunHotPlug(ctx context.Context) error { return a.loop(ctx, a.wake, a.reconcilePods) }

// reconcilePods hot-plugs each pod whose newest sandbox does not match its annotation.
func (a *Applier) reconcilePods(ctx context.Context) {
	present := map[recordID]bool{}
	for _, s := range newest(a.opts.Records.Sandboxes()) {
		n := recordID{s.Key, s.Begun}
		present[n] = true
		if ctx.Err() != nil || !s.Finished || s.Undoing || s.Body.Host == "" {
			continue
		}
		if annotation, ok := a.opts.Requested(refOf(s)); ok {
			if p := a.due(n, s, annotation); p != nil {
				a.plug(ctx, s, p)
			}
		}
	}
	maps.DeleteFunc(a.pods, func(n recordID, _ *plugState) bool { return !present[n] && ctx.Err() == nil })
}

// due returns the sandbox's state if it needs an apply request now, and nil otherwise.
func (a *Applier) due(n recordID, s *recordwatch.Sandbox, annotation string) *plugState {
	p := a.pods[n]
	switch {
	case p == nil:
		p = &plugState{annotation: annotation}
		a.pods[n] = p
	case p.annotation != annotation:
		p.backoff = backoff{}
		p.annotation = annotation
		return p
	case p.tries > 0:
		if time.Now().Before(p.until) {
			return nil
		}
		return p
	}
	if matches(s, annotation) {
		return nil
	}
	return p
}

// newest returns each pod's newest sandbox from this boot.
func newest(all []*recordwatch.Sandbox) []*recordwatch.Sandbox {
	by := map[string]*recordwatch.Sandbox{}
	for _, s := range all {
		if s.Dead || s.PodUID == "" || s.PodName == "" {
			continue
		}
		if was := by[s.PodUID]; was == nil || recordwatch.Older(was, s) < 0 {
			by[s.PodUID] = s
		}
	}
	var out []*recordwatch.Sandbox
	for _, uid := range slices.Sorted(maps.Keys(by)) {
		out = append(out, by[uid])
	}
	return out
}

func refOf(s *recordwatch.Sandbox) planner.PodRef {
	return planner.PodRef{Namespace: s.PodNamespace, Name: s.PodName, UID: s.PodUID}
}

// matches reports whether a sandbox has exactly the requested networks and no unfinished attachment.
// An invalid annotation never matches, so that the apply request reports the error.
func matches(s *recordwatch.Sandbox, annotation string) bool {
	elements, _, err := selection.Lenient(annotation)
	if err != nil {
		return false
	}
	var want, have []string
	for _, e := range elements {
		namespace := e.Namespace
		if namespace == "" {
			namespace = s.PodNamespace
		}
		want = append(want, namespace+"/"+e.Name+"@"+e.Interface)
	}
	for i := range s.Attachments {
		a := &s.Attachments[i]
		switch {
		case a.Pending() && !a.Done:
			return false
		case a.Selected && a.Done && !a.Undone:
			have = append(have, a.Network+"@"+a.Asked)
		}
	}
	slices.Sort(want)
	slices.Sort(have)
	return slices.Equal(want, have)
}

// plug applies one pod's annotation and emits events for changes that could not be made.
func (a *Applier) plug(ctx context.Context, s *recordwatch.Sandbox, p *plugState) {
	answer, err := a.opts.Runner.Do(ctx, s.Body.Host, apply.Order{Task: apply.Plug, Key: s.Key, Begun: s.Begun})
	if ctx.Err() != nil {
		return // the next agent retries
	}
	outcome, reason := string(answer.Outcome), answer.Reason
	switch {
	case err != nil:
		outcome, reason = "failed", err.Error()
	case len(answer.Failed) > 0:
		outcome, reason = "failed", strings.Join(answer.Failed, "; ")
	}
	a.mu.Lock()
	a.plugs[outcome]++
	a.mu.Unlock()
	pod := s.PodNamespace + "/" + s.PodName
	if len(answer.Attached)+len(answer.Detached) > 0 {
		a.log.Info("updated the networks of a running pod", "pod", pod, "attached", answer.Attached, "detached", answer.Detached)
	}
	if len(answer.Changed) > 0 {
		a.opts.Emit(refOf(s), planner.Event{Reason: planner.ReasonQuestioned, Message: bounded(strings.Join(answer.Changed, "; "))})
	}
	if outcome == string(apply.Done) || outcome == string(apply.Gone) {
		p.backoff = backoff{}
		return
	}
	if len(answer.Failed) > 0 || err != nil {
		a.opts.Emit(refOf(s), planner.Event{Reason: planner.ReasonFailed, Message: bounded(reason)})
	}
	if p.fail(outcome, reason) {
		a.log.Warn("cannot apply the networks annotation to a running pod; retrying", "pod", pod, "outcome", outcome, "reason", reason)
	}
}

// maxMessage limits an event message, in bytes.
const maxMessage = 1 << 10

func bounded(text string) string { return cnierr.Bound(text, maxMessage) }
