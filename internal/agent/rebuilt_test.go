// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package agent_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestRunningPodWithARebuiltRecordKeepsItsPoliciesAndStatus(t *testing.T) {
	for name, damaged := range map[string]func(lines []string) int{
		"the last line":   func(lines []string) int { return len(lines) - 1 },
		"the second line": func([]string) int { return 1 },
	} {
		t.Run(name, func(t *testing.T) {
			r := newPolicyRig(t)
			r.attach()
			status := r.status("p")
			require.Len(t, status, 2)

			path := filepath.Join(r.config["stateDir"].(string), "attachments", "cid-p-eth0.jsonl")
			lines := strings.Split(strings.TrimSpace(r.read(path)), "\n")
			i := damaged(lines)
			lines[i] = strings.Replace(lines[i], "phase", "Xhase", 1)
			require.NoError(t, os.WriteFile(path, []byte(strings.Join(lines, "\n")+"\n"), 0o600))
			code, out := r.cni("GC", "p", nil)
			require.Zero(t, code, out)
			require.Contains(t, r.read(path), "formerBoot")

			r.putPolicy("default", "lan", fromWeb)
			r.awaitOnly("with a new policy", web)

			// A new agent has only the rebuilt record.
			r.stop()
			r.startReady()
			r.putPeer("default", "web", stranger)
			r.awaitOnly("after the peer's address changed", stranger)
			assert.Equal(t, status, r.status("p"))

			r.del("p")
			assert.NoFileExists(t, path)
		})
	}
}
