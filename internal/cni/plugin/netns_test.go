// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package plugin_test

import (
	"os"
	"syscall"
	"testing"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/weftnet/weft/internal/cni/protocol/apply"
	"github.com/weftnet/weft/internal/host/kernel"
	"github.com/weftnet/weft/internal/host/kernel/kerneltest"
)

// A new namespace may reuse the path and inode of a deleted pod's. That pod's DEL must not enter it.
func TestNamespaceWithAFormerInode(t *testing.T) {
	kerneltest.Need(t)
	f := podWithReusedInode(t, kerneltest.RemovableNetns(t))
	f.wantOutcome(f.applyCommand(apply.Undo), apply.Done)
	for _, e := range f.started() {
		if e.Netns != "" {
			t.Errorf("%s %s was sent into the namespace of another pod", e.Type, e.Command)
		}
	}
	f.wantCalls("pb DEL net1", "pa DEL eth0")
	f.wantClean()
}

// podWithReusedInode returns a pod whose namespace's path and inode now belong to a new namespace. Any
// process on the host may take a freed inode, so it creates pods until one inode repeats.
func podWithReusedInode(t *testing.T, path string) *fixture {
	t.Helper()
	pods := map[uint64]*fixture{}
	for range 1000 {
		inode := namespace(t, path)
		if f := pods[inode]; f != nil {
			return f
		}
		f := newFixture(t)
		f.netns = path
		pods[inode] = f
		f.pod(networks, "neta")
		f.ok("ADD")
		f.calls()
		if err := kernel.RemoveNetns(path); err != nil {
			t.Fatal(err)
		}
		n, err := kernel.CreateNetns(path)
		if err != nil {
			t.Fatal(err)
		}
		if err := n.Close(); err != nil {
			t.Fatal(err)
		}
	}
	t.Fatal("no new namespace got the inode of a former one")
	return nil
}

// namespace returns a namespace's inode. It skips the test if the kernel has no namespace IDs.
func namespace(t *testing.T, path string) uint64 {
	t.Helper()
	f, err := os.Open(path)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	var st syscall.Stat_t
	if err := syscall.Fstat(int(f.Fd()), &st); err != nil {
		t.Fatal(err)
	}
	var unique uint64
	if _, _, errno := syscall.Syscall(syscall.SYS_IOCTL, f.Fd(), unix.NS_GET_ID, uintptr(unsafe.Pointer(&unique))); errno != 0 {
		t.Skipf("this kernel does not number its namespaces (Linux 6.18 does): %v", errno)
	}
	return st.Ino
}
