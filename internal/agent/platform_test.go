// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package agent_test

import (
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"
)

// On LXC, weft-cni reads another boot ID than the agent, whose pod has its own /proc.
func TestNodeWithItsOwnBootID(t *testing.T) {
	r := newIPAMRig(t, "weft-ipam")
	r.startReady()
	bootID := filepath.Join(r.dir, "lxc-boot-id")
	r.write(bootID, "0f3a5c1e-1111-4222-8333-444455556666\n")
	call := r.call("ADD", "a", podAnnotations("pool"))
	add := exec.Command("sh", "-c", `mount --bind "$0" /proc/sys/kernel/random/boot_id && exec "$1"`, bootID, call.Path)
	add.Env = append(call.Env, "PATH=/usr/bin:/bin")
	add.Stdin = call.Stdin
	add.SysProcAttr = &syscall.SysProcAttr{Unshareflags: syscall.CLONE_NEWNS}
	if out, err := add.CombinedOutput(); err != nil {
		t.Fatalf("ADD: %v: %s", err, out)
	}
	r.awaitHolder(lowAddress, "a")
	if got := r.status("a"); len(got) != 2 {
		t.Errorf("network-status %q, want two entries", got)
	}
}
