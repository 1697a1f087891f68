// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package audit_test

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/weftnet/weft/internal/eventually"
	"github.com/weftnet/weft/test/lab/audit"
)

// wired is the healthy cluster with real namespaces, whose links are joined by veth pairs.
type wired struct {
	t    *testing.T
	dir  string
	pids [2]int
}

func newWired(t *testing.T) *wired {
	t.Helper()
	if os.Geteuid() != 0 {
		t.Skip("needs root")
	}
	w := &wired{t: t, dir: t.TempDir()}
	for i := range w.pids {
		cmd := exec.CommandContext(t.Context(), "sleep", "600")
		cmd.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWNET}
		wantError(t, cmd.Start(), "")
		t.Cleanup(func() { cmd.Wait() })
		w.pids[i] = cmd.Process.Pid
		wantError(t, os.Symlink(fmt.Sprintf("/proc/%d/ns/net", w.pids[i]), filepath.Join(w.dir, fmt.Sprint(i))), "")
	}
	// The runtime has not mounted this one yet.
	wantError(t, os.WriteFile(filepath.Join(w.dir, "new"), nil, 0o644), "")
	w.join("eth0", "10.244.0")
	w.join("net1", "10.70.0")
	return w
}

func (w *wired) join(link, subnet string) {
	w.in(0, fmt.Sprintf("ip link add %[1]s type veth peer name %[1]s netns %[2]d", link, w.pids[1]))
	for i := range w.pids {
		w.in(i, fmt.Sprintf("ip address add %[2]s.%[3]d/24 dev %[1]s && ip link set %[1]s up", link, subnet, i+1))
	}
}

func (w *wired) in(pod int, script string) {
	w.t.Helper()
	if out, err := exec.CommandContext(w.t.Context(), "nsenter", fmt.Sprint("--target=", w.pids[pod]), "--net", "sh", "-c", script).CombinedOutput(); err != nil {
		w.t.Fatalf("run %s: %v: %s", script, err, out)
	}
}

func (w *wired) snapshot() audit.Snapshot {
	w.t.Helper()
	s := healthy()
	var err error
	s.Sandboxes, err = audit.ReadSandboxes("n1", w.dir)
	wantError(w.t, err, "")
	return s
}

func TestTrafficFailsUnlessPodsWereTouched(t *testing.T) {
	const drop, brief = "ip route add blackhole 10.70.0.1/32", 100 * time.Millisecond
	w := newWired(t)
	var traffic audit.Traffic
	defer traffic.Close()
	wantOpen := func(s audit.Snapshot, want int) {
		t.Helper()
		wantError(t, traffic.Check(s, eventually.Timeout), "")
		if traffic.Len() != want {
			t.Fatalf("%d connections are open, want %d", traffic.Len(), want)
		}
	}
	wantOpen(w.snapshot(), 2)
	wantOpen(w.snapshot(), 2)

	w.in(0, "ip link delete net1")
	unplugged := w.snapshot()
	wantError(t, traffic.Check(unplugged, eventually.Timeout), "was removed or replaced")
	w.join("net1", "10.70.0")
	wantError(t, traffic.Check(w.snapshot(), eventually.Timeout), "was removed or replaced")
	for _, pod := range unplugged.Pods {
		pod.Annotations[networks] = ""
	}
	wantOpen(unplugged, 1)

	wantOpen(w.snapshot(), 2)
	w.in(1, drop)
	wantError(t, traffic.Check(w.snapshot(), brief), "the open connection from db-1")
	traffic.Close()
	wantError(t, traffic.Check(w.snapshot(), brief), "cannot reach db-2")
}
