// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package agent

import (
	"slices"
	"time"

	"github.com/weftnet/weft/internal/agent/cni/recordwatch"
)

const (
	// stuckAfter is longer than a healthy cleanup takes, also in the background.
	stuckAfter = 5 * time.Minute
	// maxUndetached bounds the node report.
	maxUndetached = 256
)

// undetached returns the value of nodereport.Report.Undetached. Its pods may be gone, and can then get no event.
func undetached(all []*recordwatch.Sandbox) map[string][]string {
	pods := map[string][]string{}
	entries := 0
	for _, s := range all {
		if s.Cleanups == 0 || time.Since(s.FirstCleanup) < stuckAfter {
			continue
		}
		pod := s.RuntimePod.Namespace + "/" + s.RuntimePod.Name
		for i := range s.Attachments {
			a := &s.Attachments[i]
			// A plugin that rejected the ADD, as for a typo in its NAD, usually rejects the DEL too.
			mayHold := a.Pending() && !a.Rejected
			if mayHold && entries < maxUndetached && !slices.Contains(pods[a.Network], pod) {
				pods[a.Network] = append(pods[a.Network], pod)
				entries++
			}
		}
	}
	return pods
}
