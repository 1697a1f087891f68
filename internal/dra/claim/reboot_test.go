// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package claim

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
)

func TestOnlyALastingFailureAfterARebootIsAWarning(t *testing.T) {
	for name, c := range map[string]struct {
		missingFor time.Duration
		restarts   bool // the agent then starts a second time in this boot
		warns      bool
	}{
		"the VF is being created":     {missingFor: time.Minute},
		"the VF stays away":           {missingFor: 5 * time.Minute, warns: true},
		"the next agent finds it too": {missingFor: time.Second, restarts: true, warns: true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r := newRig(t)
				r.prepared(t, basicClaim())
				r.hw.fault["setup "+vfName(0)] = errInjected

				r.reboot(t)
				if c.restarts {
					r.start(t)
				}
				r.runFor(t, c.missingFor)

				events := r.api.texts()
				assert.Equal(t, c.warns, strings.Contains(events, "NotSetUp"), events)
				assert.ErrorIs(t, r.Ready("uid-p1"), errInjected)
			})
		})
	}
}
