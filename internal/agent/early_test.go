// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package agent_test

import (
	"os"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// A node that keeps /etc/cni in memory loses the conflist in a reboot, and reaches the API server only after kube-proxy.
func TestAgentWithRecordsPublishesBeforeItReachesTheAPIServer(t *testing.T) {
	r := newRig(t)
	r.server.Apply(r.pod("old", "neta"))
	r.server.Apply(r.pod("new", "neta"))
	r.startReady()
	r.add("old", "neta")
	r.stop()
	require.NoError(t, os.Remove(r.published()))
	r.server.Stop()

	r.start()

	r.await("the conflist", func() bool {
		_, err := os.Stat(r.published())
		return err == nil
	})
	assert.False(t, r.node().Ready)
	r.server.Start()
	r.await("the agent to be ready", func() bool { return r.node().Ready })
	r.add("new", "neta")
}
