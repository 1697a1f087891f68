// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package lease

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
)

// The claim keeps the address of an attempt that failed before the probe.
func TestClaimsAddressIsCheckedUntilItsFirstPodHasStoppedTrying(t *testing.T) {
	sc := newScene(t)
	pod := sc.replica("web-0")
	attempt := func(pod Reference, pause time.Duration) (checked bool) {
		s := sc.add(sc.a, pod, sticky(sparse))
		sc.del(s)
		sc.run(pause)
		return len(s.results[0].Picked) > 0
	}

	assert.True(t, attempt(pod, 10*time.Second), "the first attempt")
	assert.True(t, attempt(pod, attemptGap+time.Second), "the next attempt")
	assert.False(t, attempt(pod, time.Second), "a new sandbox of a pod that has run")
	assert.False(t, attempt(sc.replica("web-0"), 0), "the next pod")
}
