// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package lab

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"

	"github.com/weftnet/weft/test/lab/debian"
	"github.com/weftnet/weft/test/lab/vm"
)

// Directories in the VM of StartARM64Machine.
const (
	ARM64Repository = machineRepository  // has examples and internal/host
	ARM64Tests      = nodeLab + "/tests" // has NAME.test for each package in internal/host
)

// StartARM64Machine is like StartBareMachine, but emulates arm64 with pages of 16 KiB. The VM also has what the demo
// and the tests of internal/host need.
func (cp *ControlPlane) StartARM64Machine(ctx context.Context) (*BareMachine, error) {
	hardware := &machine{memory: 2048, cpus: 1, arm64: true, modules: vm.DefaultModules()}
	return cp.startBareMachine(ctx, hardware, func(m *BareMachine) error { return m.makeARM64Disk(ctx) })
}

func (m *BareMachine) makeARM64Disk(ctx context.Context) error {
	cp := m.vm.cp
	packages := []string{"busybox-static", "coreutils", "dash", "iproute2", "netbase", "nftables", "strace", "util-linux"}
	linkIP := func(root string) error { return os.Symlink("../../bin/ip", filepath.Join(root, "usr/bin/ip")) }
	tools, err := debian.RootFor(ctx, "arm64", filepath.Join(cp.builder.Cache(), "debian-arm64"), packages, linkIP, cp.options.Progress)
	if err != nil {
		return err
	}

	root := cp.workspace.path("machine", m.vm.Name)
	defer os.RemoveAll(root)
	if err := m.vm.fillRoot(ctx, root, nil, map[string][]byte{}); err != nil {
		return err
	}
	if err := copyTree(ctx, tools, root); err != nil {
		return err
	}
	for _, dir := range []string{"examples", "internal/host"} {
		if err := os.CopyFS(filepath.Join(root, ARM64Repository, dir), os.DirFS(filepath.Join(cp.Root(), dir))); err != nil {
			return err
		}
	}
	if err := cp.compileForARM64(ctx, root); err != nil {
		return err
	}

	m.vm.machine.disk = root + ".disk"
	return vm.MakeRoot(ctx, m.vm.machine.disk, root, 1024)
}

// compileForARM64 builds Weft's programs, the plugins and the tests into a VM's root.
func (cp *ControlPlane) compileForARM64(ctx context.Context, root string) error {
	const plugins = "github.com/containernetworking/plugins/plugins/"
	for _, job := range []struct {
		dir               string
		command, packages []string
	}{
		{nodeBin, []string{"build"}, []string{"./cmd/weft", "./cmd/weft-agent", "./cmd/weft-cni", "./cmd/weft-planner"}},
		{machinePlugins, []string{"-C", "build/plugins", "build"}, []string{
			plugins + "main/bridge", plugins + "main/loopback", plugins + "main/macvlan", plugins + "ipam/host-local",
		}},
		{ARM64Tests, []string{"test", "-c", "-vet=off"}, []string{"./internal/host/..."}},
	} {
		flags := []string{"-mod=readonly", "-buildvcs=false", "-trimpath", "-tags=grpcnotrace", "-ldflags=-s -w", "-o", root + job.dir + "/"}
		cmd := exec.CommandContext(ctx, "go", slices.Concat(job.command, flags, job.packages)...)
		cmd.Dir = cp.Root()
		cmd.Env = append(os.Environ(), "GOARCH=arm64", "CGO_ENABLED=0", "GOWORK=off")
		if out, err := cmd.CombinedOutput(); err != nil {
			return fmt.Errorf("build %s for arm64: %w\n%s", job.packages, err, out)
		}
	}
	return os.Symlink("../plugins", filepath.Join(root, nodeBin, "cni")) // where weft sandbox looks
}
