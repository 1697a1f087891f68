// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package enforce

import (
	"maps"
	"slices"

	"github.com/weftnet/weft/internal/agent/cni/recordwatch"
	"github.com/weftnet/weft/internal/facts"
	"github.com/weftnet/weft/internal/host/filter"
)

// Filter describes a link that policies select.
type Filter struct {
	Link
	Policies []string
	Dropped  [2]uint64 // packets, by the direction of their connection

	bridged string
}

// Filters returns the filters of a sandbox, with the kernel's counts if it still exists.
func (e *Enforcer) Filters(s *recordwatch.Sandbox) []Filter {
	filters, _ := e.readFilters(s)
	return filters
}

// UnrecordedFilters is Filters for a pod that has no record.
func (e *Enforcer) UnrecordedFilters(pod facts.PodRef) []Filter {
	e.mu.Lock()
	u := e.unrecorded[pod]
	e.mu.Unlock()
	if u == nil {
		return nil
	}
	return e.Filters(u.Sandbox)
}

func (e *Enforcer) readFilters(s *recordwatch.Sandbox) ([]Filter, error) {
	filters := slices.Clone(*e.tableOf(s.Key).filters.Load())
	if len(filters) == 0 {
		return nil, nil
	}
	ns, err := openNetns(s)
	if err != nil {
		return filters, err
	}
	defer ns.Close()
	var links []filter.Link
	for _, f := range filters {
		links = append(links, filter.Link{Name: f.Name, Bridged: f.bridged})
	}
	dropped, err := ns.Dropped(links)
	for i := range dropped {
		filters[i].Dropped = dropped[i]
	}
	return filters, err
}

// Dropped returns the packets dropped since the agent's start, for each network with a filtered link. The sums do
// not fall when a pod ends.
func (e *Enforcer) Dropped() map[string][2]uint64 {
	e.counting.Lock()
	defer e.counting.Unlock()
	totals := map[string][2]uint64{}
	for _, s := range e.sandboxes() {
		t := e.tableOf(s.Key)
		now := map[string][2]uint64{}
		filters, err := e.readFilters(s.Sandbox)
		inherited := t.counted == nil && s.Begun.Before(e.started) // an earlier agent has counted these
		for _, f := range filters {
			sum, begun := totals[f.Network]
			if !begun {
				sum = e.totals[f.Network]
			}
			if err == nil && !inherited {
				sum = addIncrease(sum, t.counted[f.Name], f.Dropped)
			}
			totals[f.Network] = sum
			now[f.Name] = f.Dropped
		}
		if err == nil && len(filters) > 0 {
			t.counted = now
		}
	}
	e.totals = totals
	return maps.Clone(totals)
}

func addIncrease(sum, before, now [2]uint64) [2]uint64 {
	for d := range sum {
		if now[d] < before[d] { // the table was created again
			before[d] = 0
		}
		sum[d] += now[d] - before[d]
	}
	return sum
}
