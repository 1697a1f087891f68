// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package kernel

import (
	"context"
	"time"

	"github.com/weftnet/weft/internal/wake"
)

const renewInterval = time.Minute

// AwaitArrival polls a migration's target pod, and returns true once its VM has arrived. While the pod is
// known to wait, it calls renew, which is to start the pod's silences again. It returns false when ctx
// ends, or when the silences have expired because the pod's state was unknown for MaxSilence.
func AwaitArrival(ctx context.Context, poll time.Duration, state func() (migrating, known bool), renew func()) bool {
	expiry := time.Now().Add(MaxSilence)
	var renewed time.Time
	for time.Now().Before(expiry) && wake.Pause(ctx, poll) {
		migrating, known := state()
		if !known {
			continue
		}
		if !migrating {
			return true
		}
		if time.Since(renewed) >= renewInterval {
			renew()
			renewed = time.Now()
			expiry = renewed.Add(MaxSilence)
		}
	}
	return false
}
