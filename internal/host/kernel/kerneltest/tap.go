// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package kerneltest

import (
	"errors"
	"net/netip"
	"os"
	"runtime"
	"slices"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/weftnet/weft/internal/host/kernel"
)

// Tap creates a tap that is up. Frames written to the file arrive as if a guest had sent them, and
// closing it removes the tap.
func Tap(t testing.TB, n *kernel.Netns, name string) *os.File {
	t.Helper()
	if err := unix.Access("/dev/net/tun", unix.R_OK|unix.W_OK); err != nil {
		t.Skipf("cannot use /dev/net/tun: %v", err)
	}

	fd := -1
	opened := make(chan error)
	go func() {
		runtime.LockOSThread()
		original, err := os.Open("/proc/thread-self/ns/net")
		target, targetErr := os.Open(n.Path())
		if err = errors.Join(err, targetErr); err == nil {
			err = unix.Setns(int(target.Fd()), unix.CLONE_NEWNET)
		}
		if err == nil { // a tap belongs to the namespace in which the device was opened
			fd, err = unix.Open("/dev/net/tun", unix.O_RDWR|unix.O_CLOEXEC|unix.O_NONBLOCK, 0)
		}
		if unix.Setns(int(original.Fd()), unix.CLONE_NEWNET) == nil {
			runtime.UnlockOSThread()
		}
		opened <- errors.Join(err, original.Close(), target.Close())
	}()

	request, err := unix.NewIfreq(name)
	if err = errors.Join(err, <-opened); err == nil {
		request.SetUint16(unix.IFF_TAP | unix.IFF_NO_PI)
		err = errors.Join(unix.IoctlIfreq(fd, unix.TUNSETIFF, request), n.SetUp(name, true))
	}
	if err != nil {
		t.Fatalf("create tap %s: %v", name, err)
	}

	file := os.NewFile(uintptr(fd), name)
	t.Cleanup(func() { _ = file.Close() }) // the test may have closed it
	return file
}

// ARP returns a broadcast frame in which mac announces addr.
func ARP(mac [6]byte, addr netip.Addr) []byte {
	broadcast := slices.Repeat([]byte{0xff}, 6)
	header := []byte{8, 6, 0, 1, 8, 0, 6, 4, 0, 1}
	return slices.Concat(broadcast, mac[:], header, mac[:], addr.AsSlice(), make([]byte, 6), addr.AsSlice())
}
