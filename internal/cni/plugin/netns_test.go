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

// A new namespace may get the path and the inode of the one that a pod had. It is another pod's:
// the delegates of the first one must not be sent into it.
func TestNamespaceWithAFormerInode(t *testing.T) {
	kerneltest.Need(t)
	r := displaced(t, kerneltest.NetnsThatGoes(t))
	r.obeys(r.order(apply.Undo), apply.Done)
	for _, e := range r.started() {
		if e.Netns != "" {
			t.Errorf("%s %s was sent into the namespace of another pod", e.Type, e.Command)
		}
	}
	r.wantCalls("pb DEL net1", "pa DEL eth0")
	r.wantClean()
}

// displaced gives a pod whose namespace is gone, while a new one has its path and its inode. Inodes are
// the whole machine's, and any process may take the one that was freed: so every namespace gets a pod,
// until the inode of any of them comes again.
func displaced(t *testing.T, path string) *rig {
	t.Helper()
	pods := map[uint64]*rig{}
	for range 1000 {
		inode := namespace(t, path)
		if r := pods[inode]; r != nil {
			return r
		}
		r := newRig(t)
		r.netns, pods[inode] = path, r
		r.pod(networks, "neta")
		r.ok("ADD")
		r.calls()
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

// namespace is the inode of one, on a kernel that also numbers it.
func namespace(t *testing.T, path string) uint64 {
	t.Helper()
	f, err := os.Open(path)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close() //nolint:errcheck // it is looked at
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
