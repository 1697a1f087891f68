// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package lab

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"maps"
	"net"
	"os"
	"path"
	"path/filepath"
	"strings"
	"testing"

	"k8s.io/client-go/tools/clientcmd"

	"github.com/weftnet/weft/test/lab/box"
	"github.com/weftnet/weft/test/lab/build"
	"github.com/weftnet/weft/test/lab/vm"
)

// machineVariable is set for the test binary that RunInMachine starts.
const machineVariable = "WEFT_LAB_IN_MACHINE"

// Paths in the VM of RunInMachine.
const (
	machineTest       = nodeBin + "/test"
	machinePlugins    = nodeLab + "/plugins"
	machineRepository = nodeLab + "/repository"
)

// MachineOptions says what a test needs in the VM besides Weft's agent, the CNI plugins, ip, sh and busybox.
type MachineOptions struct {
	Modules    []string          // kernel modules; the VM cannot load one on demand
	Tools      []string          // names of the host's programs
	Files      map[string]string // path in the VM to host file
	Repository []string          // files that the test reads below Root
}

// InMachine reports whether RunInMachine started this process.
func InMachine() bool { return os.Getenv(machineVariable) != "" }

// RunInMachine boots a VM, runs the calling top-level test again inside it, and fails if anything fails or skips
// there. In the VM, the test can start bare nodes, which then have the VM's kernel.
//
// The API server stays on the host, because emulation is slow. The VM has no kubectl, so first apply all
// manifests, including those of ApplyAgentManifests.
func RunInMachine(t *testing.T, o MachineOptions) {
	t.Helper()
	n, err := Cluster(t).newNode("machine", &machine{memory: 3072, modules: o.Modules})
	if err != nil {
		t.Fatal(err)
	}
	makeDisk := func(ctx context.Context) error { return n.makeTestDisk(ctx, o) }
	if err := n.runSteps(t.Context(), (&BareMachine{vm: n}).createTaps, makeDisk, n.firstBoot(n)); err != nil {
		t.Fatal(err)
	}
	const log = "test.log"
	_, subtests, _ := strings.Cut(flag.Lookup("test.run").Value.String(), "/")
	errRun := n.box.Run(t.Context(), box.Process{
		Name: "test",
		Env:  append(environment(), machineVariable+"=1"),
		Log:  path.Join(nodeLog, log),
		Args: []string{"/usr/bin/env", "--chdir=" + machineRepository, machineTest, "-test.v", "-test.run=^" + t.Name() + "$/" + subtests},
	})
	output, errLog := os.ReadFile(filepath.Join(n.Logs, log))
	t.Logf("in the VM:\n%s", output)
	if err := errors.Join(errRun, errLog); err != nil {
		t.Fatal(err)
	}
	if strings.Contains(string(output), "--- SKIP:") {
		t.Error("a test was skipped, which is not allowed in the VM")
	}
}

// makeTestDisk builds the root disk for RunInMachine.
func (n *Node) makeTestDisk(ctx context.Context, o MachineOptions) error {
	files, err := n.cp.testPrograms(ctx)
	if err != nil {
		return err
	}
	for _, name := range append([]string{"ip", "sh", "env"}, o.Tools...) {
		tool, err := vm.Program(ctx, name)
		if err != nil {
			return err
		}
		maps.Copy(files, tool)
	}
	// busybox's sh and env would run its own applets in place of the tools.
	files["/bin/sh"] = files["/usr/bin/sh"]
	// Package manual finds the pages by looking for mkdocs.yml in the working directory.
	for _, file := range append([]string{"mkdocs.yml"}, o.Repository...) {
		files[path.Join(machineRepository, file)] = filepath.Join(n.cp.Root(), file)
	}
	maps.Copy(files, o.Files)
	dir := n.cp.workspace.path("machine", n.Name)
	defer os.RemoveAll(dir)
	if err := n.fillRoot(ctx, dir, files, map[string][]byte{}); err != nil {
		return err
	}
	n.machine.disk = dir + ".disk"
	return vm.MakeRoot(ctx, n.machine.disk, dir, 1024)
}

// testPrograms returns the running test binary and the programs of a bare node, by their paths in the VM.
func (cp *ControlPlane) testPrograms(ctx context.Context) (map[string]string, error) {
	self, errSelf := os.Executable()
	plugins, errPlugins := cp.builder.Plugins(ctx)
	if err := errors.Join(errSelf, errPlugins); err != nil {
		return nil, err
	}
	files, errLibraries := vm.Libraries(ctx, self)
	entries, errEntries := os.ReadDir(plugins.Dir)
	if err := errors.Join(errLibraries, errEntries); err != nil {
		return nil, err
	}
	files[machineTest] = self
	files["/bin/busybox"] = vm.Busybox
	for _, e := range entries {
		files[path.Join(machinePlugins, e.Name())] = plugins.Path(e.Name())
	}
	for _, name := range agentPrograms() {
		built, err := cp.builder.WeftProgram(ctx, name)
		if err != nil {
			return nil, err
		}
		files[path.Join(nodeBin, name)] = built
	}
	return files, nil
}

// plugins builds the reference CNI plugins. The VM has no Go toolchain, and uses those that the host built.
func (cp *ControlPlane) plugins(ctx context.Context) (build.Set, error) {
	if InMachine() {
		return build.Set{Dir: machinePlugins}, nil
	}
	return cp.builder.Plugins(ctx)
}

// agentProgram is like plugins, for one of agentPrograms.
func (cp *ControlPlane) agentProgram(ctx context.Context, name string) (string, error) {
	if InMachine() {
		return path.Join(nodeBin, name), nil
	}
	return cp.builder.WeftProgram(ctx, name)
}

// mainInMachine runs the tests with the host's control plane. It stops nothing, because the host stops the VM.
func mainInMachine(m *testing.M) int {
	cp, err := joinControlPlane(context.Background())
	if err != nil {
		fmt.Fprintln(os.Stderr, "lab: join the host's control plane:", err)
		return 1
	}
	shared.Store(cp)
	return m.Run()
}

// joinControlPlane returns a control plane whose box only relays connections to the host's API server. Bare
// nodes therefore reach the API server as they do on the host.
func joinControlPlane(ctx context.Context) (*ControlPlane, error) {
	config, err := clientcmd.BuildConfigFromFlags("", path.Join(share, "pki", "inside.kubeconfig"))
	if err != nil {
		return nil, err
	}
	cp := &ControlPlane{
		builder:   build.Builder{Root: machineRepository},
		workspace: &workspace{dir: nodeLab},
		authority: &authority{pem: config.CAData},
		config:    config,
	}
	if cp.box, err = box.New("control-plane", os.Stderr); err != nil {
		return nil, err
	}
	if err := cp.script(ctx, "network", networkScript(false)); err != nil {
		return nil, err
	}
	server := net.JoinHostPort(managementIP, servicePort)
	listener, err := cp.box.Listen(server)
	if err != nil {
		return nil, err
	}
	go box.Relay(listener, server)
	return cp, nil
}
