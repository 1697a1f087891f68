// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package sandbox_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/weftnet/weft/test/binaries"
)

const demoPods = "examples/demo/10-two-networks.yaml"

// demo prepares the script of make demo, in a directory that is laid out like a checkout.
func demo(t *testing.T, manifests string, env ...string) *exec.Cmd {
	t.Helper()
	examples, err := filepath.Abs("../../../examples")
	must(t, err)
	cmd := exec.CommandContext(t.Context(), "sh", "examples/demo.sh", "bin/weft", manifests)
	cmd.Dir = t.TempDir()
	must(t, os.Symlink(examples, filepath.Join(cmd.Dir, "examples")))
	must(t, os.Symlink(binaries.Weft(t, "weft", "weft-cni", "weft-planner"), filepath.Join(cmd.Dir, "bin")))
	cmd.Env = append([]string{"PATH=" + os.Getenv("PATH"), "CNI_PATH=" + binaries.Plugins(t)}, env...)
	return cmd
}

// wantDemo checks that the output has the claim, the VM and more.
func wantDemo(t *testing.T, out string, more ...string) {
	t.Helper()
	for _, want := range append(more, "pool vfs", "vlan 200", "storage 52:54:00:00:00:02 10.11.0.7") {
		if !strings.Contains(strings.Join(strings.Fields(out), " "), want) {
			t.Errorf("want %q in:\n%s", want, out)
		}
	}
}

func TestDemoFitsAScreen(t *testing.T) {
	needNamespaces(t, false)
	stdout, stderr, code := run(t, demo(t, demoPods))
	if code != 0 || stderr != "" {
		t.Errorf("got exit code %d and %q, want neither", code, stderr)
	}
	wantDemo(t, stdout, "(10.10.0.3) arrived", "Taken down: no interface")
	lines := strings.Split(stdout, "\n")
	if len(lines) > 45 {
		t.Errorf("the demo prints %d lines, want at most 45", len(lines))
	}
	for _, line := range lines {
		if len(line) > 80 {
			t.Errorf("this line has over 80 columns: %s", line)
		}
	}
}

func TestDemoWithoutNamespacesFailsOnlyInCI(t *testing.T) {
	needNamespaces(t, true)
	for env, want := range map[string]int{"WEFT_CI=": 0, "WEFT_CI=1": 1} {
		cmd := demo(t, demoPods, env)
		// A user without a mapping has no capabilities, and cannot create another user namespace.
		cmd.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWUSER}
		stdout, stderr, code := run(t, cmd)
		wantDemo(t, stdout+stderr, "No packet was sent", "with sudo")
		if code != want {
			t.Errorf("%s: got exit code %d, want %d", env, code, want)
		}
	}
}

func TestDemoFailsWithItsPods(t *testing.T) {
	needNamespaces(t, false)
	stdout, _, code := run(t, demo(t, "examples/isolation"))
	if code != 1 || !strings.Contains(stdout, "FAILED") {
		t.Errorf("got exit code %d, want 1 and a failed pod in:\n%s", code, stdout)
	}
}
