// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package agent_test

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/weftnet/weft/internal/cni/record"
	"github.com/weftnet/weft/internal/host/journal"
)

// The kubelet tries a new sandbox about every 10 seconds, and each keeps its record until the sweep's first attempt
// after 5 minutes. That makes about 33 records for each pod.
func TestNodeFullOfFailingPodsStaysWithinTheMemoryLimit(t *testing.T) {
	const pods, sandboxes = 110, 40
	r := newRig(t)
	stateDir := filepath.Join(r.dir, "state")
	require.NoError(t, os.Mkdir(stateDir, 0o700))
	require.NoError(t, syscall.Mount("tmpfs", stateDir, "tmpfs", 0, "mode=0700")) // syncs would take most of the time
	t.Cleanup(func() { _ = syscall.Unmount(stateDir, syscall.MNT_DETACH) })

	failure := map[string]any{"code": 999, "msg": "the daemon does not answer"}
	r.server.Apply(r.nad("broken", r.delegate("pb", "10.2.0.7/24", "cniVersion", "1.0.0", "fail", map[string]any{"ADD": failure, "DEL": failure})))
	r.server.Apply(r.pod("first", "broken"))
	r.startReady()
	for _, verb := range []string{"ADD", "DEL", "DEL"} {
		code, out := r.cni(verb, "first", podAnnotations("broken"))
		require.NotZero(t, code, out)
	}
	r.stop()

	store, err := record.Open(stateDir)
	require.NoError(t, err)
	defer store.Close()
	for pod := range pods {
		name := fmt.Sprint("pod", pod)
		r.server.Apply(r.pod(name, "broken"))
		for sandbox := range sandboxes {
			copyRecord(t, store, name, fmt.Sprintf("cid-%s-%d", name, sandbox))
		}
	}

	p := r.startReady(defaultHeap)

	require.Greater(t, r.node().Counts.Records, pods*sandboxes)
	p.within(t, defaultLimitMiB)
}

// copyRecord copies the record of the pod "first" for a sandbox of another pod.
func copyRecord(t *testing.T, store *journal.Store, pod, sandbox string) {
	t.Helper()
	original, err := store.Read(record.Key("cid-first", "eth0"))
	require.NoError(t, err)
	intent := original.Intents[0]
	intent.PodUID = "uid-" + pod
	intent.Body = bytes.ReplaceAll(intent.Body, []byte("cid-first"), []byte(sandbox))
	intent.Body = bytes.ReplaceAll(intent.Body, []byte("first"), []byte(pod))

	rec, err := store.Acquire(t.Context(), record.Key(sandbox, "eth0"))
	require.NoError(t, err)
	defer rec.Close()
	require.NoError(t, rec.Begin(intent))
	for _, phase := range original.Phases {
		require.NoError(t, rec.Append(phase))
	}
}
