// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package agent_test

import (
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/weftnet/weft/internal/host/kernel"
)

// newTargetRig starts the pod p as the target of a migration.
func newTargetRig(t *testing.T) *lossRig {
	t.Helper()
	r := newLossRig(t, "bridge", "host-local")
	r.server.Apply(strings.Replace(r.pod("p", "lan"), `"metadata":{`, `"metadata":{"labels":{"kubevirt.io/migrationJobUID":"job"},`, 1))
	r.attach()
	r.await("a process to wait for the VM", func() bool { return len(r.waiters()) == 1 })
	t.Cleanup(r.killWaiters)
	return r
}

// waiters returns the processes that wait for a VM in this test's pod.
func (r *lossRig) waiters() (pids []int) {
	all, _ := filepath.Glob("/proc/[0-9]*/cmdline")
	for _, path := range all {
		if args, _ := os.ReadFile(path); strings.HasPrefix(string(args), "weft-cni\x00unsilence\x00"+r.netns+"\x00") {
			pid, _ := strconv.Atoi(filepath.Base(filepath.Dir(path)))
			pids = append(pids, pid)
		}
	}
	return pids
}

func (r *lossRig) killWaiters() {
	r.t.Helper()
	for _, pid := range r.waiters() {
		_ = syscall.Kill(pid, syscall.SIGKILL) // it may have ended
		r.await("the waiting process to die", func() bool { return !slices.Contains(r.waiters(), pid) })
	}
}

func (r *lossRig) waiterFiles() []string {
	all, _ := filepath.Glob(filepath.Join(r.dir, "run", "waiter-*"))
	return all
}

func (r *lossRig) arrive() {
	r.server.Annotate("default", "p", "kubevirt.io/migration-target-ready-timestamp", "now")
}

// answers reports whether the pod resets a connection from the host to a closed port.
func (r *lossRig) answers() bool {
	_, address, _ := strings.Cut(r.before, "inet ")
	address, _, _ = strings.Cut(address, "/")
	return strings.Contains(r.run("sh", "-c", "ip neighbour flush dev lan0; timeout 1 bash -c 'exec 3<>/dev/tcp/"+address+"/9' || true"), "refused")
}

func (r *lossRig) awaitNoWaiter() {
	r.t.Helper()
	r.await("no process or file to be left", func() bool { return len(r.waiters())+len(r.waiterFiles()) == 0 })
}

func TestAgentReplacesAKilledWaiter(t *testing.T) {
	r := newTargetRig(t)
	r.stop()
	r.killWaiters()
	host, err := kernel.Open("/sys")
	if err != nil {
		t.Fatal(err)
	}
	defer host.Close()
	pod := kernel.Namespace{Path: r.netns}
	if err := host.SetSilent(pod, "net1", false); err != nil { // as if it had expired
		t.Fatal(err)
	}
	r.startReady()
	r.await("a new process to renew the silence", func() bool {
		silenced, err := host.Silenced(pod, "net1")
		return err == nil && silenced && len(r.waiters()) == 1 && len(r.waiterFiles()) == 1
	})
	if r.answers() {
		t.Error("the target answers before the VM has arrived")
	}
	r.killWaiters()
	r.arrive()
	r.await("the VM to be reachable", r.answers)
	r.awaitNoWaiter()
	if n := r.count("VMCutOff"); n > 0 {
		t.Errorf("got %d warnings, want none", n)
	}
}

func TestAgentThatCannotReplaceAWaiterWarns(t *testing.T) {
	r := newTargetRig(t)
	r.stop()
	r.killWaiters()
	r.startIsolated()
	r.arrive()
	r.awaitEvent("Warning VMCutOff Once the VM runs in this pod, it is unreachable on net1 until ")
	r.awaitEvent("Helm: upkeep.enabled")
	if r.answers() {
		t.Error("the warning is wrong: the pod answers")
	}
	r.stop()
	r.startReady() // the remedy
	r.await("the VM to be reachable", r.answers)
	r.awaitNoWaiter()
}

func TestExpiredSilenceRaisesNoWarning(t *testing.T) {
	r := newTargetRig(t)
	r.stop()
	r.killWaiters()
	if err := os.Chtimes(r.waiterFiles()[0], time.Time{}, time.Now().Add(-kernel.MaxSilence)); err != nil {
		t.Fatal(err)
	}
	r.startIsolated()
	r.awaitNoWaiter()
	if n := r.count("VMCutOff"); n > 0 {
		t.Errorf("got %d warnings, want none", n)
	}
}

// KubeVirt's bridge binding renames the link, and gives its name to a placeholder.
func TestBridgedTargetNeedsNoWaiter(t *testing.T) {
	for _, killed := range []bool{false, true} {
		t.Run("killed="+strconv.FormatBool(killed), func(t *testing.T) {
			r := newTargetRig(t)
			r.stop()
			if killed {
				r.killWaiters()
			}
			r.inPod("ip link set net1 down; ip link set net1 name net1-nic up; ip link add net1 type bridge")
			if killed {
				r.startReady()
			}
			r.awaitNoWaiter() // so no agent can warn
		})
	}
}

// startIsolated starts an agent that cannot reach the mount namespace in which the runtime calls weft-cni.
func (r *rig) startIsolated() {
	r.t.Helper()
	cmd := r.command()
	cmd.SysProcAttr.Unshareflags = syscall.CLONE_NEWNS
	r.startCommand(cmd)
	r.await("the agent is ready", func() bool { return r.node().Ready })
}
