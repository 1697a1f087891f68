// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package e2e_test

import (
	"errors"
	"fmt"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/weftnet/weft/test/lab"
)

// gatedPlugin logs its calls and blocks ADD until /tmp/gate exists.
const gatedPlugin = `#!/bin/sh
echo $CNI_COMMAND >> /tmp/gate.log
[ $CNI_COMMAND = ADD ] || exit 0
until [ -e /tmp/gate ]; do sleep 0.1; done
echo '{"cniVersion":"1.0.0"}'
`

// During an API server outage, plain pods that the kubelet knows still start. An ADD with secondary
// networks is rolled back, because its network-status cannot be written. Afterwards all pods run
// and have their status, and the agent has not restarted.
func TestAPIServerOutage(t *testing.T) {
	const outage = 30 * time.Second
	r := newRig(t)
	r.bridgeNAD("bridge", "srv0", "10.84.0.0/24")
	r.nad("gated", `{"cniVersion":"1.0.0","type":"gated"}`)
	r.write("/opt/cni/bin/gated", gatedPlugin)
	r.shell("chmod 755 /opt/cni/bin/gated; rm -f /tmp/gate; : > /tmp/gate.log")
	called := func(command string) func() error {
		return func() error {
			_, err := r.node.Exec(r.ctx(), "grep", command, "/tmp/gate.log")
			return err
		}
	}
	agent := r.agentPID()
	var names, plainUIDs []string
	for n := range 6 {
		pod := r.create(fmt.Sprintf("pod-%d", n), []string{"bridge", ""}[n%2])
		if names = append(names, pod.Name); n%2 == 1 {
			plainUIDs = append(plainUIDs, string(pod.UID))
		}
	}
	gated := r.create("gated", "bridge, gated", withGracePeriod)
	r.wait("the last pod's ADD to start", called("ADD"))

	r.withoutAPIServer(func() {
		over := time.After(outage)
		r.shell("touch /tmp/gate")
		r.wait("the ADD to be rolled back", called("DEL"))
		r.wait("the plain pods to start", func() error {
			for _, uid := range plainUIDs {
				if n := len(processes(uid)); n < 2 { // the sandbox and its container
					return fmt.Errorf("pod %s has %d processes", uid, n)
				}
			}
			return nil
		})
		<-over
		if pids := processes(string(gated.UID)); len(pids) > 1 {
			t.Errorf("a pod started without network-status: processes %v", pids)
		}
	})
	if status := r.status(r.running("gated")); len(status) != 3 {
		t.Errorf("network-status = %+v, want three entries", status)
	}
	for n, name := range names {
		r.hasNetworks(r.running(name), 1)
		r.hasStatus(name, 2-n%2)
	}
	if now := r.agentPID(); now != agent {
		t.Errorf("the agent restarted: its PID changed from %d to %d", agent, now)
	}
	r.remove(append(names, "gated")...)
	r.shell("rm /opt/cni/bin/gated")
}

// withoutAPIServer kills the API server, calls f, and restarts the server even if f fails the test.
func (r *rig) withoutAPIServer(f func()) {
	r.t.Helper()
	if err := r.cp.End(r.ctx(), lab.APIServer, syscall.SIGKILL); err != nil {
		r.t.Fatal(err)
	}
	defer func() {
		if err := errors.Join(r.cp.Start(lab.APIServer), r.cp.Ready(r.ctx())); err != nil {
			r.t.Fatal(err)
		}
		r.step("the API server is back")
	}()
	f()
}

// After containerd or the kubelet restarts, pods created in the meantime start and older pods are
// deleted cleanly.
func TestRuntimeRestarted(t *testing.T) {
	for _, c := range []struct {
		name    string
		signal  syscall.Signal
		process string
	}{
		{"containerd-term", syscall.SIGTERM, lab.Containerd},
		{"containerd-kill", syscall.SIGKILL, lab.Containerd},
		{"kubelet-kill", syscall.SIGKILL, lab.Kubelet},
	} {
		t.Run(c.name, func(t *testing.T) {
			r := newRig(t)
			r.bridgeNAD("bridge", "run0", "10.85.0.0/24")
			r.create("deleted-after", "bridge", withGracePeriod)
			r.create("deleted-while", "bridge", withGracePeriod)
			r.create("stays", "bridge")
			r.running("deleted-after", "deleted-while", "stays")
			uid := string(r.get("stays").UID)
			before := processes(uid)
			r.create("made-before", "bridge") // its ADD may be in progress

			r.step("stop %s with %v", c.process, c.signal)
			if err := r.node.End(t.Context(), c.process, c.signal); err != nil {
				t.Fatal(err)
			}
			r.create("made-while", "bridge")
			r.delete("deleted-while")

			if err := r.node.Start(c.process); err != nil {
				t.Fatal(err)
			}
			if err := r.node.RuntimeReady(t.Context()); err != nil {
				t.Fatal(err)
			}
			r.step("%s is back", c.process)

			r.remove("deleted-after")
			r.gone("deleted-while")
			r.running("made-before", "made-while")
			for _, name := range []string{"stays", "made-before", "made-while"} {
				r.hasNetworks(r.get(name), 1)
				r.hasStatus(name, 2)
			}
			if after := processes(uid); fmt.Sprint(before) != fmt.Sprint(after) {
				t.Errorf("the running pod's processes changed from %v to %v", before, after)
			}
			r.wait("the deleted pods to be cleaned up", func() error {
				return r.leftovers(r.get("stays"), r.get("made-before"), r.get("made-while"))
			})
			r.remove("stays", "made-before", "made-while")
		})
	}
}

// slowPlugin delays ADD, so that a test can interrupt it.
const slowPlugin = `#!/bin/sh
[ "$CNI_COMMAND" = VERSION ] && echo '{"cniVersion":"1.0.0","supportedVersions":["1.0.0"]}' && exit
echo "$CNI_COMMAND $CNI_CONTAINERID" >> /var/lib/cni/slow
[ "$CNI_COMMAND" = ADD ] && sleep 3 && echo '{"cniVersion":"1.0.0"}'
exit 0
`

// Killing containerd during ADD, twice for the same pod, leaks nothing once the pod is deleted.
func TestRuntimeKilledInADD(t *testing.T) {
	r := newRig(t)
	r.bridgeNAD("bridge", "run1", "10.91.0.0/24")
	r.nad("slow", `{"cniVersion":"1.0.0","type":"slow"}`)
	r.write("/opt/cni/bin/slow", slowPlugin)
	r.shell("chmod 755 /opt/cni/bin/slow && : > /var/lib/cni/slow")
	t.Cleanup(func() { r.node.Exec(r.ctx(), "rm", "-f", "/opt/cni/bin/slow", "/var/lib/cni/slow") })
	r.create("pod", "bridge, slow", withGracePeriod)
	for n := range 2 {
		r.wait("an ADD to start", func() error {
			if calls := strings.Count(r.file("/var/lib/cni/slow"), "ADD "); calls <= n {
				return fmt.Errorf("there were %d calls", calls)
			}
			return nil
		})
		r.step("kill containerd")
		if err := r.node.End(t.Context(), lab.Containerd, syscall.SIGKILL); err != nil {
			t.Fatal(err)
		}
		if err := r.node.Start(lab.Containerd); err != nil {
			t.Fatal(err)
		}
		if err := r.node.RuntimeReady(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	r.hasNetworks(r.running("pod"), 1)
	r.step("the pod runs")
	r.remove("pod")
}
