// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package lab

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
)

// Reboot stops a node without a shutdown, starts it and waits until it is Ready. Pods and claims stay in the API. The
// node loses the content of the given directories, as if they were in memory.
//
// A node made of namespaces restarts as an LXC container does. It keeps its links.
func (n *Node) Reboot(ctx context.Context, lost ...string) error {
	reset := n.resetNamespaces
	if n.machine != nil {
		reset = n.resetMachine
	}
	if err := reset(ctx); err != nil {
		return fmt.Errorf("reboot %s: %w", n.Name, err)
	}

	for _, dir := range lost {
		if err := n.run(ctx, "sh", "-c", "rm -rf "+Quote(dir)+"/*"); err != nil {
			return err
		}
	}
	return n.runSteps(ctx,
		func(context.Context) error { return n.Start(Containerd) }, n.RuntimeReady,
		func(context.Context) error { return n.Start(Kubelet) }, n.Ready)
}

// resetMachine syncs the VM's disk, powers it off and boots it.
func (n *Node) resetMachine(ctx context.Context) error {
	if err := n.run(ctx, "sync"); err != nil {
		return err
	}
	if err := errors.Join(n.powerOff(), n.box.Close()); err != nil {
		return err
	}
	return n.bootAgain(ctx)
}

// resetNamespaces kills the node's processes, removes its pods' mounts and namespaces, and gives it a new boot ID.
func (n *Node) resetNamespaces(ctx context.Context) error {
	if err := errors.Join(n.End(ctx, Kubelet, syscall.SIGKILL), n.End(ctx, Containerd, syscall.SIGKILL)); err != nil {
		return err
	}
	if err := poll(ctx, n.killChildren); err != nil {
		return err
	}
	if err := removeCgroup(n.cgroup + "/kubepods"); err != nil { // or the kubelet waits for each old container
		return err
	}

	// A socket of the test can keep a namespace alive, so its links are deleted.
	return n.run(ctx, "sh", "-ec", `
		for ns in $(ls /run/netns); do
			for link in $(ip -n $ns -br link | cut -d' ' -f1 | cut -d@ -f1); do ip -n $ns link del $link || :; done
		done
		for dir in $(cut -d' ' -f2 /proc/mounts | grep -E '^(/run/[^/]*/|/var/lib/kubelet/pods/)' | sort -r); do umount -l $dir || :; done
		rm -rf /run/containerd /run/netns/* /run/weft /run/cni /run/nri
		id=$(mktemp)
		cat /proc/sys/kernel/random/uuid >$id
		mount --bind $id /proc/sys/kernel/random/boot_id`)
}

// killChildren kills the children of the node's init, which then adopts theirs. It fails while there are any.
func (n *Node) killChildren() error {
	lists, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/children", n.PID())) // the pattern is valid
	var children []string
	for _, list := range lists {
		text, _ := os.ReadFile(list) // the thread may have ended
		children = append(children, strings.Fields(string(text))...)
	}
	if len(children) == 0 {
		return nil
	}

	for _, child := range children {
		if pid, err := strconv.Atoi(child); err == nil {
			_ = syscall.Kill(pid, syscall.SIGKILL) // it may have ended
		}
	}
	return fmt.Errorf("the processes %s still run", children)
}
