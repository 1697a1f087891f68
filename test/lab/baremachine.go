// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package lab

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path"
	"strings"

	"github.com/weftnet/weft/test/lab/build"
	"github.com/weftnet/weft/test/lab/vm"
)

// DataAddress is the control plane's address on the data network, in scenarios that give it one.
const DataAddress = "192.0.2.1"

// BareMachine is a VM that hosts nested nodes. It provides the lab VM's kernel at a fraction of the cost
// of VM nodes, because it runs no kubelet or container runtime. Its control plane must have no
// controllers.
type BareMachine struct {
	vm    *Node
	nodes int
}

// StartBareMachine boots a VM with Weft's agent, the plugins bridge, macvlan, host-local and tuning, further kernel
// modules, and further programs of the host. It stops with the control plane.
func (cp *ControlPlane) StartBareMachine(ctx context.Context, modules []string, programs ...string) (*BareMachine, error) {
	return cp.startBareMachine(ctx, &machine{memory: 2048, modules: modules}, func(m *BareMachine) error { return m.makeDisk(ctx, programs, nil) })
}

// previousPrograms is the directory of the previous release's programs in a BareMachine.
const previousPrograms = nodeLab + "/previous"

// StartMixedBareMachine is like StartBareMachine, but also builds build.PreviousRelease, for StartPreviousNode.
func (cp *ControlPlane) StartMixedBareMachine(ctx context.Context, modules []string, programs ...string) (*BareMachine, error) {
	release, err := cp.builder.Release(ctx, build.PreviousRelease)
	if err != nil {
		return nil, err
	}
	previous := map[string]string{}
	for _, name := range agentPrograms() {
		previous[path.Join(previousPrograms, name)] = release.Path(name)
	}
	return cp.startBareMachine(ctx, &machine{memory: 2048, modules: modules}, func(m *BareMachine) error { return m.makeDisk(ctx, programs, previous) })
}

func (cp *ControlPlane) startBareMachine(ctx context.Context, hardware *machine, makeDisk func(*BareMachine) error) (*BareMachine, error) {
	if cp.options.Controllers || os.Geteuid() != 0 {
		return nil, errors.New("start VM: must run as root, without Options.Controllers")
	}
	n, err := cp.newNode("machine", hardware)
	if err != nil {
		return nil, err
	}
	m := &BareMachine{vm: n}
	return m, n.runSteps(ctx, m.createTaps, func(context.Context) error { return makeDisk(m) }, n.firstBoot(n, m.createBridges))
}

func (m *BareMachine) createTaps(ctx context.Context) error {
	management, data := m.vm.tap(managementLink), m.vm.tap(dataLink)
	return ip(ctx, m.vm.cp.box,
		"tuntap add dev "+management+" mode tap", "link set "+management+" up",
		fmt.Sprintf("route add %s dev %s src %s", m.vm.Address, management, managementIP),
		fmt.Sprintf("route add %s via %s", m.vm.Subnet, m.vm.Address),
		"tuntap add dev "+data+" mode tap", "link set "+data+" up",
		"address add "+DataAddress+"/24 dev "+data)
}

// makeDisk writes the VM's disk. more maps further paths in the VM to files of the host.
func (m *BareMachine) makeDisk(ctx context.Context, programs []string, more map[string]string) error {
	b := m.vm.cp.builder
	plugins, errPlugins := b.Plugins(ctx)
	agent, errAgent := b.WeftProgram(ctx, Agent)
	plugin, errPlugin := b.WeftProgram(ctx, "weft-cni")
	files, errIP := vm.Program(ctx, "ip")
	if err := errors.Join(errPlugins, errAgent, errPlugin, errIP); err != nil {
		return err
	}
	maps.Copy(files, more)
	files["/bin/busybox"] = vm.Busybox
	for _, name := range []string{"bridge", "macvlan", "host-local", "tuning"} {
		files[path.Join(nodeLab, "plugins", name)] = plugins.Path(name)
	}
	for _, program := range append(programs, agent, plugin) {
		libraries, err := vm.Libraries(ctx, program)
		if err != nil {
			return err
		}
		maps.Copy(files, libraries)
		files[path.Join(nodeBin, path.Base(program))] = program
	}
	dir := m.vm.cp.workspace.path("machine", m.vm.Name)
	defer os.RemoveAll(dir)
	if err := m.vm.fillRoot(ctx, dir, files, map[string][]byte{}); err != nil {
		return err
	}
	m.vm.machine.disk = dir + ".disk"
	return vm.MakeRoot(ctx, m.vm.machine.disk, dir, 1024)
}

// createBridges creates the networks between the nodes.
func (m *BareMachine) createBridges(ctx context.Context) error {
	_, err := m.Script(ctx, fmt.Sprintf(`
		ip link add %[1]s0 up type bridge
		ip address add %[2]s/24 dev %[1]s0
		ip link add %[3]s0 up type bridge
		ip link set %[4]s master %[3]s0`, managementLink, m.address(0), dataLink, PF))
	return err
}

// address returns the management address of a node, or with 0 that of their gateway.
func (m *BareMachine) address(node int) string {
	return fmt.Sprint(strings.TrimSuffix(m.vm.Subnet, "0/24"), node+1)
}

// shell returns a command line that runs a script and stops at its first error. busybox's shell would
// prefer its own ip.
func shell(script string) []string {
	return []string{"/bin/sh", "-ec", "ip() { /usr/bin/ip \"$@\"; }\n" + script}
}

// Script runs a shell script in the VM and returns its trimmed stdout.
func (m *BareMachine) Script(ctx context.Context, script string) (string, error) {
	out, err := m.vm.Exec(ctx, shell(script)...)
	return strings.TrimSpace(out), err
}

// ForgetNeighbours makes DataAddress resolve its neighbours again.
func (m *BareMachine) ForgetNeighbours(ctx context.Context) error {
	return ip(ctx, m.vm.cp.box, "neighbour flush dev "+m.vm.tap(dataLink))
}
