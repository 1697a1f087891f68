// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package main

import (
	"bytes"
	"encoding/json"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/weftnet/weft/internal/host/journal"
	"github.com/weftnet/weft/internal/host/kernel/kerneltest"
	"github.com/weftnet/weft/internal/kube/kubetest"
	"github.com/weftnet/weft/test/binaries"
)

// Without the agent, ADD fails for a pod that has a prepared DRA device and succeeds for other pods.
func TestClaimedWithoutAgent(t *testing.T) {
	kerneltest.PrivateRun(t)
	dir := t.TempDir()
	netns, log := filepath.Join(dir, "netns"), filepath.Join(dir, "calls.jsonl")
	require.NoError(t, os.WriteFile(netns, nil, 0o600))

	s := kubetest.New(t)
	s.Apply(pod("web", "") + "---\n" + strings.Replace(pod("other", ""), "uid: u1", "uid: u2", 1))
	conf, err := json.Marshal(map[string]any{
		"cniVersion": "1.0.0", "name": "m", "type": "weft-cni", "kubeconfig": s.Kubeconfig(nil),
		"stateDir": filepath.Join(dir, "state"), "cniDir": filepath.Join(dir, "multus"), "kubeletDir": dir,
		"delegates": []any{map[string]any{"cniVersion": "1.0.0", "name": "defnet", "type": "pa", "log": log}},
	})
	require.NoError(t, err)
	prepared(t, filepath.Join(dir, "state", "devices"), "u1")

	for name, refused := range map[string]bool{"web": true, "other": false} {
		cmd := exec.CommandContext(t.Context(), filepath.Join(programs(t), "weft-cni"))
		cmd.Env = []string{
			"CNI_COMMAND=ADD", "CNI_CONTAINERID=" + name, "CNI_IFNAME=eth0", "CNI_NETNS=" + netns, "CNI_PATH=" + programs(t) + ":" + binaries.Delegate(t, "pa"),
			"CNI_ARGS=IgnoreUnknown=1;K8S_POD_NAMESPACE=default;K8S_POD_NAME=" + name, // the UID must come from the API server
		}
		cmd.Stdin = bytes.NewReader(conf)
		out, err := cmd.Output()
		if err != nil {
			require.ErrorAs(t, err, new(*exec.ExitError))
		}
		text := strings.ReplaceAll(string(out), " ", "")
		failed := cmd.ProcessState.ExitCode() != 0
		assert.Equal(t, refused, failed, name)
		if failed {
			assert.Contains(t, text, `"code":11`, name)
			assert.Contains(t, string(out), "the pod's DRA devices require weft-agent", name)
		}
	}
}

// prepared writes a claim record for the pod.
func prepared(t *testing.T, stateDir, podUID string) {
	t.Helper()
	records, err := journal.Open(stateDir, "devices")
	if err != nil {
		t.Fatal(err)
	}
	rec, err := records.Acquire(t.Context(), "claim")
	if err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(rec.Begin(journal.Intent{PodUID: podUID, Body: []byte("{}")}), rec.Close(), records.Close()); err != nil {
		t.Fatal(err)
	}
}
