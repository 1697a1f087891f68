// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package lab

import (
	"context"
	_ "embed"
	"errors"
	"fmt"
	"os/exec"
	"strings"

	"github.com/weftnet/weft/test/lab/vm/bootconfig"
)

//go:embed systemdnode.sh
var configureSystemdNode string

// StartSystemdMachine is like StartMachine, but the node boots Debian's systemd, udev and networkd. networkd runs
// DHCP on every link named en*, except PF. containerd and the kubelet are units, so Start and End do not apply.
func (cp *ControlPlane) StartSystemdMachine(ctx context.Context, name string) (*Node, error) {
	n, err := cp.launchMachine(ctx, name, &machine{memory: 2048, cpus: 1, systemd: true, modules: []string{"autofs4"}})
	if err != nil {
		return n, err
	}
	return n, n.runSteps(ctx, n.Ready)
}

func (n *Node) runsSystemd() bool { return n.machine != nil && n.machine.systemd }

// installSystemd adds Debian and the node's units to the VM's root.
func (n *Node) installSystemd(ctx context.Context, root string) error {
	debian, err := n.cp.unpackDebian(ctx)
	if err != nil {
		return err
	}
	if err := copyTree(ctx, debian, root); err != nil {
		return err
	}

	cmd := exec.CommandContext(ctx, "chroot", root, "/bin/sh", "-euc", configureSystemdNode)
	cmd.Env = append(environment(),
		"NAME="+n.Name,
		"ADDRESS="+n.Address,
		"GATEWAY="+managementIP,
		"PF="+PF,
		"LOGS="+nodeLog,
		"SERVER="+bootconfig.Server,
		"CONTAINERD="+strings.Join(containerdCommand(), " "),
		"KUBELET="+strings.Join(n.kubeletCommand(), " "),
	)
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("configure systemd: %w\n%s", err, out)
	}
	return nil
}

// copyTree copies a directory's content into a VM's root. tar replaces files instead of writing to them, because they
// can be hard links to the host's.
func copyTree(ctx context.Context, from, root string) error {
	const script = `tar --numeric-owner -cC "$0" . | tar -xC "$1"`
	if out, err := exec.CommandContext(ctx, "bash", "-o", "pipefail", "-c", script, from, root).CombinedOutput(); err != nil {
		return fmt.Errorf("copy %s: %w\n%s", from, err, out)
	}
	return nil
}

// SystemctlReboot runs that command on a node from StartSystemdMachine, and waits until containerd responds again.
// The API server may then still have the pods' earlier status.
func (n *Node) SystemctlReboot(ctx context.Context) error {
	if err := n.start("reboot", "/bin/systemctl", "reboot"); err != nil {
		return err
	}

	limited, cancel := context.WithTimeout(ctx, n.startTimeout())
	defer cancel()
	select {
	case <-n.machine.qemu.Done(): // it exits instead of resetting the VM
	case <-limited.Done():
		return errors.New("timed out waiting for the shutdown of " + n.Name)
	}

	if err := n.box.Close(); err != nil {
		return err
	}
	return n.runSteps(ctx, n.bootAgain, n.RuntimeReady)
}
