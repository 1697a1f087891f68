// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package applier

import (
	"slices"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/weftnet/weft/internal/host/journal"
)

// pass is the input of one check, at an offset from the first.
type pass struct {
	after time.Duration
	all   []observation
}

func TestOrphanDetector(t *testing.T) {
	begin := time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)
	one := func(pod PodState) []observation {
		return []observation{{Key: "a-eth0", Begun: begin, PodUID: "u", Finished: true, Pod: pod}}
	}
	dead := []observation{{Key: "a-eth0", Begun: begin, PodUID: "u", Finished: true, Dead: true, Pod: PodExists}}
	two := func(finished, dead bool) []observation {
		return append(one(PodExists), observation{
			Key:      "b-eth0",
			Begun:    begin.Add(time.Second),
			PodUID:   "u",
			Finished: finished,
			Dead:     dead,
			Pod:      PodExists,
		})
	}
	recreated := one(PodMissing)
	recreated[0].Begun = begin.Add(time.Minute)

	tests := map[string]struct {
		passes []pass
		want   []journal.Key
	}{
		"a pod that is known":                      {[]pass{{0, one(PodExists)}, {time.Hour, one(PodExists)}}, nil},
		"cache not synced":                         {[]pass{{0, one(PodUnknown)}, {time.Hour, one(PodUnknown)}}, nil},
		"unknown at first":                         {[]pass{{0, one(PodMissing)}}, nil},
		"unknown for too short":                    {[]pass{{0, one(PodMissing)}, {orphanGrace - 1, one(PodMissing)}}, nil},
		"unknown for long enough":                  {[]pass{{0, one(PodMissing)}, {orphanGrace, one(PodMissing)}}, []journal.Key{"a-eth0"}},
		"unknown, and known in between":            {[]pass{{0, one(PodMissing)}, {time.Minute, one(PodExists)}, {orphanGrace, one(PodMissing)}}, nil},
		"unknown, and briefly unsynced":            {[]pass{{0, one(PodMissing)}, {time.Minute, one(PodUnknown)}, {orphanGrace, one(PodMissing)}}, nil},
		"unknown, and gone in between":             {[]pass{{0, one(PodMissing)}, {time.Minute, nil}, {orphanGrace, one(PodMissing)}}, nil},
		"another sandbox under its key":            {[]pass{{0, one(PodMissing)}, {orphanGrace, recreated}}, nil},
		"the clock was put back":                   {[]pass{{time.Hour, one(PodMissing)}, {0, one(PodMissing)}, {time.Minute, one(PodMissing)}}, nil},
		"of another boot":                          {[]pass{{0, dead}}, []journal.Key{"a-eth0"}},
		"the pod has a later sandbox":              {[]pass{{0, two(true, false)}, {orphanGrace, two(true, false)}}, []journal.Key{"a-eth0"}},
		"the newer sandbox is not set up yet":      {[]pass{{0, two(false, false)}, {orphanGrace, two(false, false)}}, nil},
		"the later one is of another boot":         {[]pass{{0, two(true, true)}, {orphanGrace, two(true, true)}}, []journal.Key{"b-eth0"}},
		"the newer sandbox has only just appeared": {[]pass{{0, one(PodExists)}, {orphanGrace, two(true, false)}}, nil},
		"pod missing only since the second pass":   {[]pass{{0, one(PodExists)}, {time.Minute, one(PodMissing)}, {orphanGrace, one(PodMissing)}}, nil},
	}

	for name, tt := range tests {
		t.Run(name, func(t *testing.T) {
			var j orphanDetector
			var got []journal.Key
			for _, l := range tt.passes {
				got = nil
				for _, s := range j.candidates(begin.Add(l.after), l.all) {
					got = append(got, s.Key)
				}
			}
			slices.Sort(got)
			if diff := cmp.Diff(tt.want, got); diff != "" {
				t.Error(diff)
			}
		})
	}
}
