// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package agent_test

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/weftnet/weft/internal/cni/cnierr"
	"github.com/weftnet/weft/internal/cni/protocol"
	"github.com/weftnet/weft/internal/kube/kubetest"
)

// While the API server is unavailable, only pods without secondary networks start. Others are rolled
// back, and start once it returns. The agent stays ready.
func TestAPIServerUnavailable(t *testing.T) {
	r := newRig(t)
	cni, _ := r.config["cni"].(map[string]any)
	cni["statusTimeout"] = "200ms"
	r.server.Apply(r.pod("web", "neta"))
	r.server.Apply(r.pod("plain", ""))
	p := r.startReady()
	r.server.Inject(kubetest.Fault{Drop: true})
	r.add("plain", "")
	r.await("one write is pending", func() bool { n := r.node(); return n.Ready && n.Counts.PendingStatus == 1 })
	r.calls()
	r.wantRolledBack("web", "cni.statusTimeout")
	if got := r.status("plain"); got != nil {
		t.Errorf("status %q without an API server", got)
	}
	r.server.Heal()
	r.await("the pending status is written", func() bool { return len(r.status("plain")) == 1 })
	r.await("the pod starts", func() bool { code, _ := r.cni("ADD", "web", podAnnotations("neta")); return code == 0 })
	if got := r.status("web"); len(got) != 2 {
		t.Errorf("the pod started with status %q", got)
	}
	r.del("plain")
	r.del("web")
	r.wantClean()
	if p.cmd.ProcessState != nil {
		t.Error("the agent ended")
	}
}

// After a restart without an API server, an early ADD waits for the caches instead of failing.
func TestServerComesLater(t *testing.T) {
	r := newRig(t)
	r.server.Apply(r.pod("web", "neta"))
	r.startReady()
	r.stop()
	r.server.Inject(kubetest.Fault{Status: 503})
	r.start()
	r.await("the planner listens", func() bool {
		n := r.node()
		return len(n.Conditions) > 0 && condition(n, "planner_listening") && !n.Ready
	})
	cmd := r.call("ADD", "web", podAnnotations("neta"))
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	r.await("the ADD asks", func() bool { _, err := os.Stat(filepath.Join(r.dir, "state", "attachments")); return err == nil })
	r.server.Heal()
	if err := cmd.Wait(); err != nil {
		t.Errorf("ADD: %v", err)
	}
	r.await("the agent is ready", func() bool { return r.node().Ready })
}

// If the agent is replaced between the plan and the report, the new agent answers the report.
func TestAgentStopsDuringADD(t *testing.T) {
	for name, end := range map[string]func(*rig){"stopped": (*rig).stop, "killed": (*rig).kill} {
		t.Run(name, func(t *testing.T) {
			r := newRig(t)
			r.server.Apply(r.pod("web", "slow") + "\n---\n" +
				r.nad("slow", r.delegate("pb", "10.2.0.7/24", "cniVersion", "1.0.0", "sleep", map[string]any{"ADD": "1s"})))
			r.startReady()

			cmd := r.call("ADD", "web", podAnnotations("slow"))
			var out strings.Builder
			cmd.Stdout, cmd.Stderr = &out, &out
			if err := cmd.Start(); err != nil {
				t.Fatal(err)
			}
			r.await("the slow plugin runs", func() bool { return strings.Contains(r.read(r.log), `"type":"pb"`) })

			// Pause weft-cni, so that its wait for an agent does not depend on the machine's speed.
			if err := cmd.Process.Signal(syscall.SIGSTOP); err != nil {
				t.Fatal(err)
			}
			defer cmd.Process.Kill()
			end(r)
			r.startReady()
			if err := cmd.Process.Signal(syscall.SIGCONT); err != nil {
				t.Fatal(err)
			}

			if err := cmd.Wait(); err != nil {
				t.Errorf("ADD: %v\n%s", err, out.String())
			}
			if d := cmp.Diff([]string{"pa ADD eth0", "pb ADD net1"}, r.calls()); d != "" {
				t.Error(d)
			}
			if got := r.status("web"); len(got) != 2 {
				t.Errorf("the pod started with status %q", got)
			}

			r.del("web")
			r.wantClean()
		})
	}
}

// The agent is killed and restarted while pods are added and deleted. All calls eventually succeed,
// every status is written and nothing leaks.
func TestKilledAmongPods(t *testing.T) {
	const pods = 12
	r := newRig(t)
	var all strings.Builder
	for i := range pods {
		fmt.Fprintf(&all, "---\n%s\n", r.pod(fmt.Sprintf("pod%d", i), "neta"))
	}
	r.server.Apply(all.String())
	r.startReady()

	var calls sync.WaitGroup
	each := func(verb string, annotations map[string]string) {
		for i := range pods {
			calls.Go(func() {
				for range 200 { // retry like the kubelet
					cmd := r.call(verb, fmt.Sprintf("pod%d", i), annotations)
					if cmd.Run() == nil {
						return
					}
				}
				t.Errorf("%s of pod%d never succeeded", verb, i)
			})
		}
	}

	each("ADD", podAnnotations("neta"))
	r.await("the first plugin runs", func() bool { return r.read(r.log) != "" })
	r.kill()
	r.startReady()
	calls.Wait()

	for i := range pods {
		pod := fmt.Sprintf("pod%d", i)
		r.await("the status of "+pod+" is written", func() bool { return len(r.status(pod)) == 2 })
	}

	each("DEL", nil)
	r.kill()
	calls.Wait()
	r.wantClean()

	r.startReady()
	if n := r.node(); n.Counts.Records != 0 {
		t.Errorf("node %+v", n)
	}
}

// A second agent on the node exits with an explanation and does not disturb the first.
func TestTwoAgents(t *testing.T) {
	r := newRig(t)
	r.startReady()
	cmd := r.command()
	out, err := cmd.CombinedOutput()
	if exit, ok := err.(*exec.ExitError); !ok || exit.ExitCode() != 1 || !strings.Contains(string(out), "another agent is already using") { //nolint:errorlint // it is that very one
		t.Errorf("the second agent ended with %v, want exit code 1 and a message about the first:\n%s", err, out)
	}
	if !r.node().Ready {
		t.Error("the first agent is not ready any more")
	}
	if err := r.agent.cmd.Process.Signal(syscall.Signal(0)); err != nil {
		t.Error(err)
	}
}

// The conflist is restored after a rename and survives an invalid primary.
func TestConfRestored(t *testing.T) {
	r := newRig(t)
	r.startReady()
	before := r.read(r.published())
	if err := os.Rename(r.published(), r.published()+".cilium_bak"); err != nil {
		t.Fatal(err)
	}
	r.await("the conf is restored", func() bool { return r.read(r.published()) == before })
	primary := filepath.Join(r.confDir(), "10-primary.conflist")
	good := r.read(primary)
	r.write(primary, "{")
	r.await("readyz names the error", func() bool {
		code, text := r.get("/readyz")
		return code == 503 && strings.Contains(text, "primary_conf: ")
	})
	if r.read(r.published()) != before {
		t.Error("the last good primary is not kept")
	}
	r.write(primary, good)
	r.await("the agent is ready again", func() bool { return r.node().Ready })
	if _, text := r.get("/metrics"); !strings.Contains(text, "weft_conf_restored_total 1\n") {
		t.Error("the restore was not counted")
	}
}

// wantRolledBack checks that an ADD of network neta fails with code 11 and is undone.
func (r *rig) wantRolledBack(pod, cause string) {
	r.t.Helper()
	_, out := r.cni("ADD", pod, podAnnotations("neta"))
	var e protocol.Error
	err := json.Unmarshal([]byte(out), &e)
	require.NoError(r.t, err)
	assert.Equal(r.t, uint(cnierr.TryLater), e.Code)
	assert.Contains(r.t, out, "network-status")
	assert.Contains(r.t, out, cause)
	assert.Equal(r.t, []string{"pa ADD eth0", "pb ADD net1", "pb DEL net1", "pa DEL eth0"}, r.calls())
}

func TestStatusForbidden(t *testing.T) {
	r := newRig(t)
	r.server.Apply(r.pod("web", "neta"))
	r.startReady()
	r.server.Inject(kubetest.Fault{Verb: "patch", Status: 403})
	r.wantRolledBack("web", "403 Forbidden: injected failure")
	r.wantClean()
}
