// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package kernel_test

import (
	"encoding/binary"
	"errors"
	"os"
	"runtime"
	"slices"
	"strings"
	"testing"
	"unsafe"

	"github.com/google/go-cmp/cmp"
	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/weftnet/weft/internal/eventually"
	"github.com/weftnet/weft/internal/host/kernel"
	"github.com/weftnet/weft/internal/host/kernel/kerneltest"
)

func TestSetTuningUndoesAPodsChanges(t *testing.T) {
	n := pod(t)
	m := hostWithSysfs(t, t.TempDir())
	ns := kernel.Namespace{Path: n.Path()}
	link, err := m.Link(ns, "net1")
	must(t, err)
	saved, err := m.Tuning(ns, link.Index)
	must(t, err)
	eventually.True(t, "the link's state to follow its carrier", func() bool { return !strings.Contains(ip(t, n, "link show net1"), "state UNKNOWN") })
	before := ip(t, n, "-d link show net1")
	ip(t, n, "link set net1 txqueuelen 7 alias mine group 9 gso_max_size 4000 gso_max_segs 3 broadcast 02:00:00:00:00:09")
	features := slices.Clone(saved.Ethtool[unix.ETHTOOL_GFEATURES])
	clear(features[8:12]) // turns the offloads off
	must(t, m.SetTuning(ns, link.Index, kernel.Tuning{Ethtool: map[uint32][]byte{unix.ETHTOOL_GFEATURES: features}}))
	if tuned, err := m.Tuning(ns, link.Index); err != nil || cmp.Equal(tuned.Ethtool, saved.Ethtool) {
		t.Fatalf("got %v, %v; want changed features", tuned.Ethtool, err)
	}
	must(t, m.SetTuning(ns, link.Index, saved))
	after, err := m.Tuning(ns, link.Index)
	must(t, err)
	if diff := cmp.Diff(before, ip(t, n, "-d link show net1")) + cmp.Diff(saved, after); diff != "" {
		t.Errorf("link (-want +got):\n%s", diff)
	}
}

func TestSetTuningRestoresChannels(t *testing.T) {
	n := pod(t)
	m := hostWithSysfs(t, t.TempDir())
	ns := kernel.Namespace{Path: n.Path()}
	ip(t, n, "link add queues numrxqueues 4 numtxqueues 4 type veth peer other numrxqueues 4 numtxqueues 4")
	link, err := m.Link(ns, "queues")
	must(t, err)
	saved, err := m.Tuning(ns, link.Index)
	must(t, err)
	const rxCount = 16 // offset in struct ethtool_channels, after the command
	for _, count := range []uint32{2, 4} {
		binary.NativeEndian.PutUint32(saved.Ethtool[unix.ETHTOOL_GCHANNELS][rxCount:], count)
		must(t, m.SetTuning(ns, link.Index, saved))
		got, err := m.Tuning(ns, link.Index)
		must(t, err)
		if diff := cmp.Diff(saved, got); diff != "" {
			t.Errorf("tuning with %d channels (-want +got):\n%s", count, diff)
		}
	}
}

// dropProgram loads an XDP program that drops every frame.
func dropProgram(t *testing.T) int {
	t.Helper()
	const xdpDrop = 1
	code := []uint64{xdpDrop<<32 | 0xb7, 0x95} // r0 = XDP_DROP; exit
	license := []byte("GPL\x00")
	attr := struct {
		kind, count   uint32
		code, license unsafe.Pointer
	}{unix.BPF_PROG_TYPE_XDP, uint32(len(code)), unsafe.Pointer(&code[0]), unsafe.Pointer(&license[0])}
	var fd uintptr
	var errno unix.Errno
	// The verifier returns EAGAIN if a signal is pending, and Go preempts goroutines with signals.
	eventually.True(t, "a load that no signal interrupts", func() bool {
		fd, _, errno = unix.Syscall(unix.SYS_BPF, unix.BPF_PROG_LOAD, uintptr(unsafe.Pointer(&attr)), unsafe.Sizeof(attr))
		return !errors.Is(errno, unix.EAGAIN)
	})
	runtime.KeepAlive(attr)
	if errors.Is(errno, unix.EPERM) && os.Getenv("WEFT_CI") == "" {
		t.Skip("loading an XDP program needs root")
	}
	if errno != 0 {
		t.Fatalf("load an XDP program: %v", errno)
	}
	t.Cleanup(func() { unix.Close(int(fd)) })
	return int(fd)
}

func TestRestoreDetachesOnlyANewXDPProgram(t *testing.T) {
	for name, mode := range map[string]int{"generic": unix.XDP_FLAGS_SKB_MODE, "native": unix.XDP_FLAGS_DRV_MODE} {
		t.Run(name, func(t *testing.T) {
			n := pod(t)
			m := hostWithSysfs(t, t.TempDir())
			program := dropProgram(t)
			ns := kernel.Namespace{Path: n.Path()}
			without, err := m.Link(ns, "net1")
			must(t, err)
			must(t, kernel.Within(n, func() error {
				return netlink.LinkSetXdpFdWithFlags(&netlink.Device{Index: without.Index}, program, mode)
			}))
			with, err := m.Link(ns, "net1")
			must(t, err)
			for _, state := range []kernel.Link{with, without} {
				_, err = m.Restore(ns, state.Index, kernel.StateOf(state))
				must(t, err)
				if got, want := ip(t, n, "link show net1"), state.XDP != 0; strings.Contains(got, "xdp") != want || with.XDP == 0 {
					t.Errorf("want program=%t, got %s", want, got)
				}
			}
		})
	}
}

func TestHostLinksShowTheMacvlansOfPods(t *testing.T) {
	t.Run("with a veth", func(t *testing.T) { showsMacvlan(t, true) })
	t.Run("without a veth", func(t *testing.T) { showsMacvlan(t, false) })
}

func showsMacvlan(t *testing.T, veth bool) {
	t.Helper()
	m := hostWithSysfs(t, t.TempDir())
	p := kerneltest.Netns(t)
	own, err := kernel.OpenNetns("/proc/thread-self/ns/net")
	must(t, err)
	defer own.Close()
	if veth {
		must(t, own.AddVeth("to-pod", p, "eth0"))
		defer own.RemoveLink("to-pod")
	} else {
		m.Pods = func() []string { return []string{"/missing", p.Path()} }
	}
	must(t, own.AddBridge("master0"))
	defer own.RemoveLink("master0")
	master, err := netlink.LinkByName("master0")
	must(t, err)
	target, err := os.Open(p.Path())
	must(t, err)
	defer target.Close()

	uppers := func() map[string][]string {
		links, err := m.HostLinks()
		must(t, err)
		all := map[string][]string{}
		for _, l := range links {
			if len(l.Uppers) > 0 {
				all[l.Name] = l.Uppers
			}
		}
		return all
	}

	// Older kernels require the name to be free in the caller's namespace too.
	must(t, netlink.LinkAdd(&netlink.Macvlan{Name: "upper0", ParentIndex: master.Attrs().Index, Namespace: netlink.NsFd(target.Fd())}))
	for range 2 { // the second call also searches the host, which then has an ID
		if diff := cmp.Diff(map[string][]string{"master0": {"macvlan upper0 of a pod"}}, uppers()); diff != "" {
			t.Errorf("upper links (-want +got):\n%s", diff)
		}
	}

	must(t, p.RemoveLink("upper0"))
	if got := uppers(); len(got) > 0 {
		t.Errorf("got upper links %v after the macvlan was removed, want none", got)
	}
}
