// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package lab

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path"
	"path/filepath"
	"strings"
	"time"

	"github.com/weftnet/weft/test/lab/box"
	"github.com/weftnet/weft/test/lab/vm"
)

// power switches a VM on and off. A Node does so with QEMU.
type power interface {
	powerOn(context.Context) (net.Conn, error)
	powerOff() error
}

// firstBoot returns the step that boots a new VM and then runs the setup steps in it. If the VM hangs or aborts
// meanwhile, it does all of that once more. The setup steps must not start Weft, because a second boot would hide
// a fault of Weft.
func (n *Node) firstBoot(p power, setup ...func(context.Context) error) func(context.Context) error {
	attempt := func(ctx context.Context) error {
		if err := n.bootWith(ctx, p); err != nil {
			return err
		}
		for _, step := range setup {
			if err := step(ctx); err != nil {
				return err
			}
		}
		return nil
	}

	return func(ctx context.Context) error {
		err := attempt(ctx)
		if err == nil || ctx.Err() != nil || !n.stoppedAnswering() {
			return err
		}

		fmt.Fprintf(n.cp.options.Progress, "lab: VM %s hung or aborted before Weft ran on it, so it is booted once more: %v\n%s\n",
			n.Name, err, tail(n.consoleLog()))
		if errOff := errors.Join(p.powerOff(), n.box.Close()); errOff != nil {
			return errors.Join(err, errOff)
		}
		if err := attempt(ctx); err != nil {
			return fmt.Errorf("second boot: %w\n%s", err, tail(n.consoleLog()))
		}
		return nil
	}
}

// stoppedAnswering reports whether the VM was powered on, and has since hung or exited.
func (n *Node) stoppedAnswering() bool { return n.box != nil && n.box.Ping() != nil }

// bootAgain boots a VM on which Weft may have run. It makes only one attempt.
func (n *Node) bootAgain(ctx context.Context) error { return n.bootWith(ctx, n) }

// bootWith starts the VM, waits for its first answer and configures its network.
func (n *Node) bootWith(ctx context.Context, p power) error {
	conn, err := p.powerOn(ctx)
	if err != nil {
		return err
	}
	n.box = box.Connect(n.Name, conn)
	if err := n.box.Ping(); err != nil {
		return err
	}

	if n.runsSystemd() {
		return nil // networkd configures the links
	}
	return n.configureLinks(ctx)
}

func (n *Node) configureLinks(ctx context.Context) error {
	ctx, cancel := context.WithTimeoutCause(ctx, n.startTimeout(), errors.New("timed out"))
	defer cancel()

	script := strings.Join([]string{
		"set -eu",
		"hostname " + n.Name,
		nodeSysctls,
		`for l in /sys/class/net/*; do case "$(readlink $l/device/driver)" in */virtio_net) mgmt=${l##*/};; */igb) pf=${l##*/};; esac; done`,
		"/usr/bin/ip link set $mgmt name " + managementLink,
		"/usr/bin/ip address add " + n.Address + "/24 dev " + managementLink,
		"/usr/bin/ip link set " + managementLink + " up",
		"/usr/bin/ip link set $pf name " + PF,
		"/usr/bin/ip link delete dummy0", // created by loading the module without numdummies=0
		"/usr/bin/ip link set " + PF + " up",
		"/usr/bin/ip route add default via " + managementIP,
		"echo 1 > /proc/sys/net/ipv4/ip_forward",
	}, "\n")
	return n.box.Run(ctx, box.Process{
		Name: "network",
		Args: []string{"/bin/sh", "-c", script},
		Env:  environment(),
		Log:  path.Join(nodeLog, "network.log"),
	})
}

// powerOn starts QEMU, and returns the connection to the VM's init. The VM has not booted yet.
func (n *Node) powerOn(ctx context.Context) (net.Conn, error) {
	dir := n.cp.workspace.path("machine")
	socket := filepath.Join(dir, n.Name+".sock")
	if err := os.RemoveAll(socket); err != nil {
		return nil, err
	}

	args, err := n.vmStore().Served(ctx, vm.Options{
		Modules: append(machineModules(), n.machine.modules...),
		Memory:  n.machine.memory,
		CPUs:    n.machine.cpus,
		IOMMU:   !n.machine.arm64,
		Share:   n.cp.workspace.dir,
		Disk:    n.machine.disk,
		Socket:  socket,
		Taps:    []string{n.tap(dataLink)},
		Link:    n.tap(managementLink),
		Number:  n.number,
		Systemd: n.machine.systemd,
	}, dir)
	if err != nil {
		return nil, err
	}
	emulator := box.Process{Name: n.emulator(), Args: args, Env: environment(), Log: n.consoleLog()}
	if n.machine.qemu, err = n.cp.box.Start(emulator); err != nil {
		return nil, err
	}
	return n.dial(ctx, socket)
}

// dial connects to the VM's init process, retrying until QEMU listens.
func (n *Node) dial(ctx context.Context, socket string) (conn net.Conn, err error) {
	limited, cancel := context.WithTimeoutCause(ctx, time.Minute, errors.New("timed out waiting for QEMU"))
	defer cancel()
	err = poll(limited, func() error {
		conn, err = net.Dial("unix", socket)
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("connect to VM %s: %w\n%s", n.Name, err, tail(n.consoleLog()))
	}
	return conn, nil
}

func (n *Node) powerOff() error { return n.cp.box.Kill(n.emulator()) }

func (n *Node) consoleLog() string { return filepath.Join(n.Logs, "console.log") }
