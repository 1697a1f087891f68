// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package plugin

import (
	"fmt"
	"os"
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/weftnet/weft/internal/cni/record"
)

// netns identifies a network namespace.
type netns struct {
	id     string // device and inode of its file; "" when there is none
	unique uint64 // the kernel's namespace ID; 0 if unavailable
}

func netnsAt(path string) netns {
	if path == "" {
		return netns{}
	}
	info, err := os.Stat(path)
	if err != nil {
		return netns{}
	}
	st, ok := info.Sys().(*syscall.Stat_t)
	if !ok {
		return netns{}
	}
	return netns{id: fmt.Sprintf("%d:%d", st.Dev, st.Ino), unique: uniqueNetns(path, st)}
}

// isNamespace reports whether path is a namespace, and not just the file that one was mounted on.
func isNamespace(path string) bool {
	var fs syscall.Statfs_t
	return syscall.Statfs(path, &fs) == nil && fs.Type == unix.NSFS_MAGIC
}

// uniqueNetns returns the kernel's ID of the namespace at path, if it still matches the given stat.
func uniqueNetns(path string, want *syscall.Stat_t) uint64 {
	if !isNamespace(path) {
		return 0 // opening another kind of file could have side effects
	}
	f, err := os.Open(path)
	if err != nil {
		return 0
	}
	defer f.Close()
	var st syscall.Stat_t
	if err := syscall.Fstat(int(f.Fd()), &st); err != nil || st.Dev != want.Dev || st.Ino != want.Ino {
		return 0
	}
	var unique uint64
	if _, _, errno := syscall.Syscall(syscall.SYS_IOCTL, f.Fd(), unix.NS_GET_ID, uintptr(unsafe.Pointer(&unique))); errno != 0 {
		return 0 // a kernel before 6.18
	}
	return unique
}

// matches reports whether n is the recorded namespace. Without kernel IDs it relies on the inode.
func (n netns) matches(b *record.Body) bool {
	sameInode := n.id != "" && n.id == b.NetnsID
	inodeReused := n.unique != 0 && b.NetnsUnique != 0 && n.unique != b.NetnsUnique
	return sameInode && !inodeReused
}
