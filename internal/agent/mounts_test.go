// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package agent_test

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/weftnet/weft/internal/eventually"
	"github.com/weftnet/weft/internal/kube/nodereport"
)

// hostPath is a directory of the node that the agent sees through a bind mount, as its container does.
type hostPath struct {
	t             testing.TB
	node, mounted string
}

// newHostPath moves dir to another path, and mounts it at its old one.
func newHostPath(t testing.TB, dir string) hostPath {
	t.Helper()
	p := hostPath{t, filepath.Join(t.TempDir(), "dir"), dir}
	p.must(os.MkdirAll(dir, 0o700))
	p.must(os.Rename(dir, p.node))
	p.must(os.Mkdir(dir, 0o700))
	p.must(unix.Mount(p.node, dir, "", unix.MS_BIND, ""))
	t.Cleanup(func() { _ = unix.Unmount(dir, unix.MNT_DETACH) })
	return p
}

func (p hostPath) must(err error) {
	p.t.Helper()
	if err != nil {
		p.t.Fatal(err)
	}
}

// remount does what a restart of the container does.
func (p hostPath) remount() {
	p.t.Helper()
	p.must(unix.Unmount(p.mounted, unix.MNT_DETACH))
	p.must(os.MkdirAll(p.node, 0o700))
	p.must(unix.Mount(p.node, p.mounted, "", unix.MS_BIND, ""))
}

// replaceWithCopy does what a package upgrade can.
func (p hostPath) replaceWithCopy() {
	p.t.Helper()
	p.must(os.CopyFS(p.node+".new", os.DirFS(p.node)))
	p.must(os.RemoveAll(p.node))
	p.must(os.Rename(p.node+".new", p.node))
}

func TestAgentExitsToMountReplacedDirectories(t *testing.T) {
	r := newPolicyRig(t)
	state := newHostPath(t, filepath.Join(r.dir, "state"))
	conf := newHostPath(t, r.confDir())
	bin := newHostPath(t, r.binDir())
	r.putPolicy("default", "lan", fromWeb)
	r.attach()
	const primary = "10-primary.conflist"
	primaryConf := r.read(filepath.Join(conf.node, primary))

	state.must(r.agent.cmd.Process.Signal(syscall.SIGSTOP)) // so that one check sees all three changes
	bin.replaceWithCopy()
	state.must(os.RemoveAll(state.node))
	conf.must(os.Rename(conf.node, conf.node+".old"))
	state.must(r.agent.cmd.Process.Signal(syscall.SIGCONT))
	eventually.True(t, "the agent to exit", func() bool { return len(r.agent.ended) > 0 })
	log := r.agent.log.String()
	for text, want := range map[string]bool{state.mounted + " was deleted": true, conf.mounted + " was renamed": true, bin.mounted + " was": false} {
		if strings.Contains(log, text) != want {
			t.Errorf("the log has %q: %t, want %t", text, !want, want)
		}
	}
	if r.read(r.published()) == "" {
		t.Error("the agent has withdrawn its conflist")
	}
	r.want("after the agent's exit", web)

	for _, dir := range []hostPath{state, conf, bin} {
		dir.remount()
	}
	r.write(filepath.Join(conf.node, primary), primaryConf)
	r.startReady()
	if r.read(filepath.Join(conf.node, filepath.Base(r.published()))) == "" {
		t.Error("the new directory lacks the conflist")
	}
	r.want("after the agent's restart", web)
}

func TestNodeReportNamesRemovedPlugin(t *testing.T) {
	remove := func(bin hostPath) { bin.must(os.Remove(filepath.Join(bin.node, "weft-cni"))) }

	for name, c := range map[string]struct {
		change         func(hostPath)
		check, problem bool
	}{
		"untouched":           {change: func(hostPath) {}, check: true},
		"removed":             {change: remove, check: true, problem: true},
		"checkPlugins is off": {change: remove},
		"directory is copied": {change: hostPath.replaceWithCopy, check: true},
	} {
		t.Run(name, func(t *testing.T) {
			r := newRig(t)
			r.installPlugin()
			r.set("checkPlugins", c.check)
			bin := newHostPath(t, r.binDir())
			r.server.Apply(r.agentPod("kube-system", "agent", nil))
			r.startReady()
			r.stop()

			c.change(bin)
			r.startReady("POD_NAMESPACE=kube-system", "POD_NAME=agent") // readiness must not depend on it

			var report *nodereport.Report
			r.await("the report of a ready agent", func() bool {
				report = r.lastReport("agent")
				return report != nil && report.Conflist != "" && !strings.Contains(strings.Join(report.Problems, ""), "is not ready")
			})
			named := slices.ContainsFunc(report.Problems, func(p string) bool { return strings.Contains(p, "weft-cni is missing from "+r.binDir()) })
			if named != c.problem || !c.problem && len(report.Problems) > 0 {
				t.Errorf("got the problems %q, want one about weft-cni: %t", report.Problems, c.problem)
			}
		})
	}
}
