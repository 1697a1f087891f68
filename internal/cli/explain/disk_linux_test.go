// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package explain

import (
	"encoding/binary"
	"io"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/weftnet/weft/internal/cause"
	"github.com/weftnet/weft/internal/cli/cluster"
	"github.com/weftnet/weft/internal/cni/netconf"
	"github.com/weftnet/weft/internal/cni/plugin/delegate"
)

const (
	plainApp    = `{kind: Pod, metadata: {name: app, uid: app}, spec: {nodeName: n1}}`
	appWithLAN  = `{kind: Pod, metadata: {name: app, uid: app, annotations: {k8s.v1.cni.cncf.io/networks: lan}}, spec: {nodeName: n1}}`
	lanNetwork  = `{kind: NetworkAttachmentDefinition, metadata: {name: lan}, spec: {config: '{"cniVersion": "1.0.0", "type": "macvlan"}'}}`
	sandboxText = `Failed to create pod sandbox: rpc error: code = Unknown desc = failed to setup network for sandbox "4dbe": `
)

// addFailed returns the kubelet's event for an error of weft-cni.
func addFailed(message string) string {
	return appEvent("FailedCreatePodSandBox", sandboxText+`plugin type="weft-cni" failed (add): `+message)
}

func TestFullOrReadOnlyDisk(t *testing.T) {
	const (
		deleted  = `{kind: Pod, metadata: {name: app, uid: app, deletionTimestamp: "2026-01-01T00:00:00Z"}, spec: {nodeName: n1}}`
		file     = " /var/lib/weft/attachments/4dbe-eth0.jsonl: "
		noBlocks = "record 4dbe-eth0: begin record 4dbe-eth0: write" + file + "no space left on device"
		noInodes = "record 4dbe-eth0: open record: open" + file + "no space left on device"
		noQuota  = "record 4dbe-eth0: begin record 4dbe-eth0: write" + file + "disk quota exceeded"
		readOnly = "record 4dbe-eth0: open record: open" + file + "read-only file system"
		firstUse = "stateDir /var/lib/weft: open directory: mkdir /var/lib/weft/attachments: read-only file system"
		claim    = "record of claim 7f3a: open record: open /var/lib/weft/devices/7f3a.jsonl: no space left on device"
		full     = `"the state directory /var/lib/weft is on a full file system; free some space"`
	)
	healthy := agentWith("True", "")
	reporting := agentWith("True", `"problems": [`+full+`]`)

	for name, objects := range map[string][]string{
		"no blocks":             {plainApp, addFailed(noBlocks)},
		"no inodes":             {plainApp, addFailed(noInodes)},
		"no quota":              {plainApp, addFailed(noQuota)},
		"read-only":             {plainApp, addFailed(readOnly)},
		"no state directory":    {plainApp, addFailed(firstUse)},
		"a pod with networks":   {appWithLAN, lanNetwork, reporting, addFailed(noBlocks)},
		"the agent has exited":  {appWithLAN, lanNetwork, agentWith("False", ""), addFailed(readOnly)},
		"only the agent knows":  {appWithLAN, lanNetwork, reporting},
		"a deleted pod":         {deleted, appEvent("FailedKillPod", `plugin type=\"weft-cni\" failed (delete): `+readOnly)},
		"a claim is unprepared": {plainApp, appEvent("FailedPrepareDynamicResources", claim)},
	} {
		t.Run(name, diagnosisCase{objects: objects, cause: cause.StateUnwritable, says: cluster.RepairStateDisk}.run)
	}

	for name, c := range map[string]diagnosisCase{
		"too many mounts": {
			objects: []string{plainApp, appEvent("FailedCreatePodSandBox", "failed to bind mount ns at /var/run/netns/cni-1: no space left on device")},
			cause:   cause.Other,
		},
		"a plugin's own record": {
			objects: []string{appWithLAN, lanNetwork, healthy, addFailed(`ADD by plugin "x" (plugins[0]): store record 7: no space left on device`)},
			cause:   cause.Other,
		},
		"the agent has another problem too": {
			objects: []string{appWithLAN, lanNetwork, agentWith("True", `"problems": [`+full+`, "the container runtime uses a instead of b"]`)},
			cause:   cause.AgentDown,
			says:    "is on a full file system",
		},
	} {
		t.Run(name, c.run)
	}
}

// addError returns the error of an ADD by a plugin whose file has the given content.
func addError(t *testing.T, content []byte) string {
	t.Helper()
	dir := t.TempDir()
	require.NoError(t, os.WriteFile(filepath.Join(dir, "macvlan"), content, 0o755))
	network, err := netconf.ParseNetwork([]byte(`{"cniVersion": "1.0.0", "name": "lan", "type": "macvlan"}`), "")
	require.NoError(t, err)

	_, err = delegate.New(io.Discard, nil).Add(t.Context(), delegate.Call{Network: network, Path: dir})
	require.Error(t, err)
	return err.Error()
}

func TestDamagedPlugin(t *testing.T) {
	self, err := os.Executable()
	require.NoError(t, err)
	program, err := os.ReadFile(self)
	require.NoError(t, err)
	cutShort := program[:8192]
	foreign := append([]byte{}, cutShort...)
	binary.LittleEndian.PutUint16(foreign[18:], 0xfffe) // e_machine

	const byMacvlan = `ADD by plugin "macvlan" (plugins[0]): ` + libcniFailed
	for name, c := range map[string]struct{ message, remedy string }{
		"empty":                 {addError(t, nil), replacePlugin},
		"cut short":             {addError(t, cutShort), replacePlugin},
		"another architecture":  {addError(t, foreign), replacePlugin},
		"missing interpreter":   {addError(t, []byte("#!/no/such/shell\n")), replacePlugin},
		"empty IPAM plugin":     {byMacvlan + "fork/exec /opt/cni/bin/host-local: exec format error", replacePlugin},
		"IPAM plugin cut short": {byMacvlan + "signal: bus error", replacePlugin},
		"empty weft-cni":        {libcniFailed + "fork/exec /opt/cni/bin/weft-cni: exec format error", replaceWeftCNI},
	} {
		t.Run(name, diagnosisCase{objects: []string{plainApp, addFailed(c.message)}, cause: cause.PluginMissing, says: c.remedy}.run)
	}

	for name, message := range map[string]string{
		"killed":                   addError(t, []byte("#!/bin/sh\nkill -KILL $$\n")),
		"a plugin's helper":        `ADD by plugin "x" (plugins[0]): run ovs: fork/exec /usr/bin/ovs-vsctl: no such file or directory`,
		"the runtime's own helper": "failed to start shim: fork/exec /usr/bin/runc: exec format error",
	} {
		t.Run(name, diagnosisCase{objects: []string{plainApp, addFailed(message)}, cause: cause.Other}.run)
	}
}
