// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package kernel_test

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"

	"github.com/weftnet/weft/internal/host/kernel"
	"github.com/weftnet/weft/internal/host/kernel/kerneltest"
	"github.com/weftnet/weft/internal/host/pci"
)

// The emulated NIC has only seven VFs, so this extrapolates from the size of the kernel's answers.
func TestHundredsOfVFsFitTheBuffer(t *testing.T) {
	if !kerneltest.InMachine() {
		t.Skip("needs a kernel with SR-IOV virtual functions: make vm-test runs it in one")
	}
	m, err := kernel.Open("/sys")
	must(t, err)
	defer m.Close()
	all, err := m.Functions()
	must(t, err)
	pf := all[slices.IndexFunc(all, func(f pci.Function) bool { return f.TotalVFs > 0 })].Addr
	link, err := m.LinkOf(kernel.Namespace{}, pf)
	must(t, err)
	must(t, m.SetUp(kernel.Namespace{}, link.Index, true))
	must(t, m.SetNumVFs(pf, 0))
	_, empty, err := m.VFAnswers(pf)
	must(t, err)
	must(t, m.SetNumVFs(pf, 1))
	defer m.SetNumVFs(pf, 0)
	inLookup, one, err := m.VFAnswers(pf)
	must(t, err)
	if inLookup != 0 || one <= empty || empty+256*(one-empty) > nl.RECEIVE_BUFFER_SIZE {
		t.Errorf("the link lookup lists %d VFs, and the settings take %d bytes plus %d per VF", inLookup, empty, one-empty)
	}
}

func TestParseRatesLinkStateAndConnectX3VLAN(t *testing.T) {
	words := func(all ...uint32) (data []byte) {
		for _, w := range all {
			data = append(data, nl.Uint32Attr(w)...)
		}
		return data
	}
	list := nl.NewRtAttr(unix.IFLA_VFINFO_LIST, nil)
	info := list.AddRtAttr(nl.IFLA_VF_INFO, nil)
	info.AddRtAttr(nl.IFLA_VF_VLAN, words(0, 4095, 0))
	info.AddRtAttr(nl.IFLA_VF_RATE, words(0, 10, 100))
	info.AddRtAttr(nl.IFLA_VF_LINK_STATE, words(0, nl.IFLA_VF_LINK_STATE_DISABLE))
	got, err := kernel.ParseVFs(list.Serialize())
	must(t, err)
	if diff := cmp.Diff([]kernel.VF{{MinTxRate: 10, MaxTxRate: 100, LinkState: kernel.VFLinkDisable}}, got); diff != "" {
		t.Errorf("VFs (-want +got):\n%s", diff)
	}
}

func TestChangeValidate(t *testing.T) {
	good := kernel.VFChange{VLAN: new(4094), QoS: new(7), MAC: mac("02:00:00:00:00:01"), Trust: new(true)}
	if err := good.Validate(); err != nil {
		t.Error(err)
	}
	if err := (kernel.VFChange{VLAN: new(4095)}).Validate(); !errors.Is(err, syscall.EINVAL) {
		t.Error(err)
	}
}

func hostWithSysfs(t *testing.T, dir string) *kernel.Host {
	t.Helper()
	m, err := kernel.Open(dir)
	must(t, err)
	t.Cleanup(func() { must(t, m.Close()) })
	return m
}

func TestPFWithoutLinkHasNoVF(t *testing.T) {
	dir := t.TempDir()
	pf := filepath.Join(dir, "bus/pci/devices/0000:03:00.0")
	must(t, os.MkdirAll(pf, 0o755))
	must(t, os.WriteFile(filepath.Join(pf, "class"), []byte("0x020000\n"), 0o644))
	if _, err := hostWithSysfs(t, dir).VF("0000:03:00.0", 0); !errors.Is(err, kernel.ErrNoLink) {
		t.Errorf("got %v, want no link", err)
	}
}
