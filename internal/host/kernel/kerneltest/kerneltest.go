// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

// Package kerneltest provides private network namespaces for tests, and an in-memory kernel.Host.
//
// Main re-executes the test binary in new namespaces, including a user namespace when not root, so
// tests never touch the developer's network. The rule tests in package kernel check the fake against
// real kernels.
package kerneltest

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/weftnet/weft/internal/host/kernel"
)

// machineEnv marks a disposable lab VM, where tests use the initial namespace and its devices.
const machineEnv = "WEFT_VM"

// InMachine reports whether the tests run in the lab VM.
func InMachine() bool { return os.Getenv(machineEnv) != "" }

// inside marks the re-executed binary. Its value is "1", or the reason namespaces are unavailable.
const inside = "WEFT_TEST_NAMESPACES"

// Main runs a package's tests in private namespaces, except in the lab VM, and returns the exit code.
// If the kernel forbids namespaces, tests that need them skip, or fail when WEFT_CI is set.
func Main(m *testing.M) int { return runIn(m, Namespaces()) }

// MountMain is Main without a network namespace, for packages that need only PrivateRun.
func MountMain(m *testing.M) int {
	attr := Namespaces()
	attr.Cloneflags &^= syscall.CLONE_NEWNET
	return runIn(m, attr)
}

func runIn(m *testing.M, attr *syscall.SysProcAttr) int {
	if os.Getenv(inside) != "" {
		return m.Run()
	}
	if InMachine() {
		if err := os.Setenv(inside, "1"); err != nil {
			panic(err)
		}
		return m.Run()
	}
	cmd := exec.Command("/proc/self/exe", os.Args[1:]...)
	cmd.Stdin, cmd.Stdout, cmd.Stderr = os.Stdin, os.Stdout, os.Stderr
	cmd.Env = append(os.Environ(), inside+"=1")
	cmd.SysProcAttr = attr
	if err := cmd.Start(); err != nil {
		if err := os.Setenv(inside, err.Error()); err != nil {
			panic(err)
		}
		return m.Run()
	}
	if err := cmd.Wait(); err != nil {
		if exit, ok := errors.AsType[*exec.ExitError](err); ok && exit.Exited() {
			return exit.ExitCode()
		}
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	return 0
}

// Namespaces returns the attributes that start a child in private namespaces.
func Namespaces() *syscall.SysProcAttr {
	attr := &syscall.SysProcAttr{
		Unshareflags: syscall.CLONE_NEWNS, // unlike Cloneflags, this makes the mounts private
		Cloneflags:   syscall.CLONE_NEWNET,
		Pdeathsig:    syscall.SIGKILL,
	}
	if os.Geteuid() != 0 {
		attr.Cloneflags |= syscall.CLONE_NEWUSER
		attr.UidMappings = []syscall.SysProcIDMap{{ContainerID: 0, HostID: os.Geteuid(), Size: 1}}
		attr.GidMappings = []syscall.SysProcIDMap{{ContainerID: 0, HostID: os.Getegid(), Size: 1}}
	}
	return attr
}

// Netns creates a namespace that is removed when the test ends.
func Netns(t testing.TB) *kernel.Netns {
	t.Helper()
	Need(t)
	n, err := kernel.CreateNetns(filepath.Join(t.TempDir(), "netns"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := errors.Join(n.Close(), kernel.RemoveNetns(n.Path())); err != nil {
			t.Error(err)
		}
	})
	return n
}

// Need skips the test if private namespaces are unavailable.
func Need(t testing.TB) {
	t.Helper()
	switch reason := os.Getenv(inside); {
	case reason == "1":
	case reason == "":
		t.Fatal("kerneltest.Main was not called from TestMain")
	case os.Getenv("WEFT_CI") != "":
		t.Fatalf("cannot create a network namespace: %s", reason)
	default:
		t.Skipf("cannot create a network namespace: %s", reason)
	}
}

// NeedIP is Need for a test that also runs ip(8).
func NeedIP(t testing.TB) {
	t.Helper()
	Need(t)
	if _, err := exec.LookPath("ip"); err != nil {
		t.Skip("iproute2 is not installed")
	}
}

// LoopbackUp makes loopback usable in the namespace that Main created, if it could create one.
func LoopbackUp(t testing.TB) {
	t.Helper()
	if os.Getenv(inside) != "1" {
		return
	}
	// /proc/self is the main thread, which may have entered another namespace.
	n, err := kernel.OpenNetns("/proc/thread-self/ns/net")
	if err != nil {
		t.Fatal(err)
	}
	defer n.Close()
	if err := n.SetUp("lo", true); err != nil {
		t.Fatal(err)
	}
}

// RemovableNetns creates a namespace without keeping it open, so that kernel.RemoveNetns destroys it.
// Otherwise it is removed when the test ends.
func RemovableNetns(t testing.TB) (path string) {
	t.Helper()
	Need(t)
	path = filepath.Join(t.TempDir(), "netns")
	n, err := kernel.CreateNetns(path)
	if err != nil {
		t.Fatal(err)
	}
	if err := n.Close(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := kernel.RemoveNetns(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
			t.Error(err)
		}
	})
	return path
}

// PrivateRun replaces /run with an empty directory for the rest of the test process, so that a CNI
// configuration without agentSocket cannot reach an agent on the host. The lab VM keeps its /run.
func PrivateRun(t testing.TB) {
	t.Helper()
	Need(t)
	const marker = "/run/weft-test-private"
	if _, err := os.Stat(marker); err == nil || InMachine() {
		return
	}
	if err := syscall.Mount("tmpfs", "/run", "tmpfs", 0, ""); err != nil {
		t.Fatalf("mount a private /run: %v", err)
	}
	if err := os.WriteFile(marker, nil, 0o600); err != nil {
		t.Fatal(err)
	}
}
