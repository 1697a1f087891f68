// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package applier

import (
	"time"

	"github.com/weftnet/weft/internal/host/journal"
)

// orphanGrace is how long a sandbox must look abandoned before cleanup is attempted.
const orphanGrace = 2 * time.Minute

// PodState says whether a pod exists in the API.
type PodState int

// Pod states. The zero value never makes a sandbox an orphan candidate.
const (
	PodUnknown PodState = iota // the cache is not synced, or the sandbox is not a Kubernetes pod
	PodExists                  // the pod is on this node
	PodMissing                 // no pod has this name and UID
)

// observation is the state of one record in one pass.
type observation struct {
	Key      journal.Key
	Begun    time.Time
	PodUID   string
	Dead     bool // from a previous boot
	Finished bool // ADD completed and no deletion started
	Adopted  bool // see record.Body
	Pod      PodState
}

// orphanDetector finds sandboxes that may have ended without a DEL. A false positive costs only a
// plugin call, because weft-cni deletes nothing while the network namespace exists.
type orphanDetector struct{ since map[recordID]time.Time }

// candidates returns the records from previous boots, and those whose pod has been missing or has had
// a newer sandbox in every pass for orphanGrace. An inconclusive pass restarts that period.
func (d *orphanDetector) candidates(now time.Time, all []observation) []observation {
	since := make(map[recordID]time.Time, len(all))
	latest := latestOf(all)
	var candidates []observation
	for _, s := range all {
		if s.Dead {
			candidates = append(candidates, s)
			continue
		}
		superseded := s.Pod == PodExists && s.PodUID != "" && latest[s.PodUID].After(s.Begun)
		if s.Pod != PodMissing && !superseded {
			continue
		}
		id := recordID{s.Key, s.Begun}
		first, seen := d.since[id]
		if !seen || now.Before(first) {
			first = now
		}
		since[id] = first
		if now.Sub(first) >= orphanGrace {
			candidates = append(candidates, s)
		}
	}
	d.since = since
	return candidates
}

// latestOf returns the start time of each pod's newest running sandbox. The kubelet creates a sandbox
// only after stopping the previous ones.
func latestOf(all []observation) map[string]time.Time {
	latest := map[string]time.Time{}
	for _, s := range all {
		if !s.Dead && s.Finished && s.Begun.After(latest[s.PodUID]) {
			latest[s.PodUID] = s.Begun
		}
	}
	return latest
}
