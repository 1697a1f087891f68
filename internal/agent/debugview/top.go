// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package debugview

import (
	"maps"
	"slices"

	"github.com/weftnet/weft/internal/agent/cni/recordwatch"
	"github.com/weftnet/weft/internal/agent/debug"
	"github.com/weftnet/weft/internal/host/slots"
)

// Top returns the node's recent activity.
func (v *View) Top() debug.Top {
	t := debug.Top{
		Slots:   v.slotUsage(),
		Records: counts(v.Records.Counts().ByState()),
		Orphans: counts(v.Applier.CleanupCounts()),
		Plugs:   counts(v.Applier.HotPlugCounts()),
		Calls:   v.Recent.Calls(),
		Faults:  v.Recent.Failures(),
	}
	t.Attachments, t.Progress = attachmentProgress(v.Records.Sandboxes())
	for _, r := range v.Applier.Retries() {
		out := debug.CleanupRetry{Record: string(r.Key), Tries: r.Tries, Next: r.Until, Why: r.Reason}
		if s, ok := v.Records.Sandbox(r.Key); ok && s.PodName != "" {
			out.Pod = s.PodNamespace + "/" + s.PodName
		}
		t.CleanupRetries = append(t.CleanupRetries, out)
	}
	if v.Devices != nil {
		t.Driver = true
		t.Devices = v.Devices()
	}
	if v.VMIs != nil {
		differ, known := v.VMIs()
		t.VMs = &debug.VMCount{Total: known, Differing: differ}
	}
	return t
}

// slotUsage reads the concurrency slots, with the limit that the published configuration sets.
func (v *View) slotUsage() debug.Slots {
	dir, limit := v.Config.StateDir, 0
	if conf, err := v.conf(); err == nil {
		dir, limit = conf.StateDir, conf.DelegateLimit
	}
	u, err := slots.ReadUsage(dir, limit)
	l := debug.Slots{Limit: u.Limit, Kept: u.Kept, InUse: u.InUse, Waiting: u.Waiting, WaitingUrgent: u.WaitingUrgent}
	if err != nil {
		l.Fault = err.Error()
	}
	return l
}

// attachmentProgress counts attachments by phase and lists those not yet deleted: unfinished ones
// first, oldest first, then finished ones, newest first.
func attachmentProgress(sandboxes []*recordwatch.Sandbox) ([]debug.Count, []debug.Progress) {
	phases := map[debug.Phase]uint64{}
	var all []debug.Progress
	for _, s := range sandboxes {
		shown := sandbox(s)
		for i, a := range shown.Attachments {
			phases[a.Phase]++
			if a.Phase == debug.PhaseUndone {
				continue
			}
			m := debug.Progress{
				Namespace: s.PodNamespace,
				Pod:       s.PodName,
				Interface: a.Interface,
				Network:   a.Network,
				Phase:     a.Phase,
				Since:     a.Since,
				Device:    a.Device,
				Dead:      s.Dead,
			}
			if i < len(s.Steps) && a.Phase != debug.PhaseDone {
				m.Plugin = s.Steps[i].Plugin
			}
			if m.Since.IsZero() {
				m.Since = s.Begun
			}
			all = append(all, m)
		}
	}

	slices.SortStableFunc(all, func(a, b debug.Progress) int {
		switch doneA, doneB := a.Phase == debug.PhaseDone, b.Phase == debug.PhaseDone; {
		case doneA && doneB:
			return b.Since.Compare(a.Since)
		case doneA:
			return 1
		case doneB:
			return -1
		}
		return a.Since.Compare(b.Since)
	})
	return counts(phases), all
}

// counts returns the non-zero entries, sorted by name.
func counts[K ~string, N int | uint64](numbers map[K]N) []debug.Count {
	var all []debug.Count
	for _, name := range slices.Sorted(maps.Keys(numbers)) {
		if n := numbers[name]; n != 0 {
			all = append(all, debug.Count{Name: string(name), Count: uint64(n)})
		}
	}
	return all
}
