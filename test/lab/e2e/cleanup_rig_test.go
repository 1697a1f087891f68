// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package e2e_test

import (
	"errors"
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/weftnet/weft/test/lab"
)

// onOwnNode returns a rig for a new node, which is removed with all that the test leaves on it.
func (r *rig) onOwnNode() *rig {
	r.t.Helper()
	n, err := r.cp.StartNode(r.t.Context())
	r.must(err)
	r.t.Cleanup(func() {
		if r.t.Failed() {
			r.t.Log(n.Exec(r.ctx(), "sh", "-c", "tail -n 40 /var/log/pods/kube-system_weft*/*/*.log "+stateDir+"/attachments/*"))
		}
		r.must(n.Remove(r.ctx()))
	})

	own := r.at(n)
	own.agentReady()
	return own
}

// stateDiskMark is a file on the disk of useSmallStateDisk.
const stateDiskMark = stateDir + "/small-disk"

// useSmallStateDisk moves the node's state directory to a file system of 8 MiB, unless it is already there. That is
// ext4 if the host has loop devices, and otherwise tmpfs. No CNI call may be running.
func (r *rig) useSmallStateDisk() {
	r.t.Helper()
	if r.glob(stateDiskMark) != "" {
		return
	}

	r.shell("cp -a " + stateDir + " /tmp/state")
	if err := r.mountExt4(stateDir); err != nil {
		r.step("the state directory is a tmpfs, because ext4 cannot be mounted: %v", err)
		r.shell("mount -t tmpfs -o size=8m,nr_inodes=256 small " + stateDir)
	}
	r.step("the state directory is on %s", strings.TrimSpace(r.shell("grep ' "+stateDir+" ' /proc/mounts | tail -n 1")))
	r.shell(fmt.Sprintf("cp -a /tmp/state/. %[1]s && chmod 700 %[1]s && touch %s && rm -r /tmp/state", stateDir, stateDiskMark))
	r.replaceAgent() // its container has mounted the former directory
}

// mountExt4 mounts a new file system on the node. The kernel frees its loop device together with the node's mounts.
func (r *rig) mountExt4(dir string) error {
	image := filepath.Join(r.t.TempDir(), "disk")
	if out, err := exec.CommandContext(r.ctx(), "mkfs.ext4", "-q", "-m0", "-N256", "-b4096", image, "8M").CombinedOutput(); err != nil {
		return fmt.Errorf("make the file system: %w: %s", err, out)
	}
	r.copyToNode(image, "/tmp/disk")
	_, err := r.node.Exec(r.ctx(), "mount", "-o", "loop", "/tmp/disk", dir)
	return err
}

// A shortage is a script that uses up the state directory's blocks or inodes, and fails unless they are gone.
type shortage struct{ name, script string }

func shortages() []shortage {
	return []shortage{
		{"blocks", "cat /dev/zero >>data; sync; while head -c 4096 /dev/zero >>data; do :; done; ! head -c 4096 /dev/zero >>more"},
		{"inodes", "while mktemp ./file-XXXXXX >/dev/null; do :; done; ! mktemp ./file-XXXXXX"},
	}
}

// fillDisk may be called again, to use up what a deleted pod has freed. It repeats the script, because the cleanup of
// such a pod can free more while the script runs.
func (r *rig) fillDisk(lack shortage) {
	r.t.Helper()
	script := fmt.Sprintf("mkdir -p %[1]s/filler && cd %[1]s/filler || exit; %s", stateDir, lack.script)
	r.wait("the state directory to run out of "+lack.name, func() error {
		_, err := r.node.Exec(r.ctx(), "sh", "-c", script)
		return err
	})
}

func (r *rig) makeRoom() { r.t.Helper(); r.shell("rm -r " + stateDir + "/filler") }

// lostSandboxes are the remains of a node's pods that containerd no longer knows.
type lostSandboxes struct {
	*rig
	namespaces []string
	serving    []int // the host's IDs of the processes that still run
}

// loseSandboxes stops the node's services, and makes containerd forget its sandboxes. If serving is set, the pods of
// the test's namespace keep running. The processes of all other pods are killed.
func (r *rig) loseSandboxes(serving bool) *lostSandboxes {
	r.t.Helper()
	pods, err := r.kube.CoreV1().Pods("").List(r.ctx(), metav1.ListOptions{FieldSelector: "spec.nodeName=" + r.node.Name})
	r.must(err)
	r.must(r.node.ForgetSandboxes(r.ctx()))

	lost := &lostSandboxes{rig: r, namespaces: strings.Fields(r.shell("ls /run/netns"))}
	for _, pod := range pods.Items {
		pids := processes(string(pod.UID))
		if serving && pod.Namespace == r.ns {
			lost.serving = append(lost.serving, pids...)
		} else {
			r.killAll(pids)
		}
	}
	return lost
}

func (r *rig) killAll(pids []int) {
	r.t.Helper()
	for _, pid := range pids {
		if err := syscall.Kill(pid, syscall.SIGKILL); !errors.Is(err, syscall.ESRCH) {
			r.must(err)
		}
	}
}

// restart starts the node's services again. The kubelet then makes a new sandbox for each pod.
func (l *lostSandboxes) restart() {
	l.t.Helper()
	l.must(l.node.RestartServices(l.ctx()))
}

// end kills the processes of the lost sandboxes, and removes their namespaces and containerd's old files.
func (l *lostSandboxes) end() {
	l.t.Helper()
	l.killAll(l.serving)
	// A socket of the test can keep a namespace alive, so its links are deleted.
	for _, ns := range l.namespaces {
		l.shell(fmt.Sprintf(`for link in $(ip -n %[1]s -br link | cut -d' ' -f1 | cut -d@ -f1); do ip -n %[1]s link del $link; done
			ip netns delete %[1]s`, lab.Quote(ns)))
	}
	l.must(l.node.RemoveForgottenFiles(l.ctx()))
}
