// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package agent_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/weftnet/weft/internal/cni/plugin/delegate"
	"github.com/weftnet/weft/test/realistic"
)

func TestLargestResultFitsTheAgentsMemory(t *testing.T) {
	// Short routes without white space cost the most memory for their size.
	const head, route, tail = `{"cniVersion":"1.0.0","ips":[{"address":"10.2.0.7/24"}],"routes":[`, `{"dst":"11.0.0.0/24"},`, `{"dst":"12.0.0.0/8"}]}`
	routes := (delegate.MaxResult - len(head) - len(tail)) / len(route)
	r := newRig(t)
	result := filepath.Join(r.dir, "result.json")
	r.write(result, head+strings.Repeat(route, routes)+tail)
	plugin := fmt.Sprintf("#!/bin/sh\nexec /bin/cat %q\n", result)
	require.NoError(t, os.WriteFile(filepath.Join(r.binDir(), "routes"), []byte(plugin), 0o700))
	r.server.Apply(r.nad("routes", map[string]any{"cniVersion": "1.0.0", "type": "routes"}))
	r.server.Apply(r.pod("web", "routes"))
	peak := realistic.WatchMemory(r.startReady(defaultHeap).cmd.Process.Pid)

	r.add("web", "routes")

	assert.Len(t, r.status("web"), 2)
	t.Logf("the agent took %.0f MiB for %d routes", peak(), routes)
	assert.Less(t, peak(), float64(defaultLimitMiB))
}
