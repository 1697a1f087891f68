// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package kernel_test

import (
	"slices"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"

	"github.com/weftnet/weft/internal/host/kernel"
	"github.com/weftnet/weft/internal/host/kernel/kerneltest"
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
	pf := all[slices.IndexFunc(all, func(f kernel.Function) bool { return f.TotalVFs > 0 })].Addr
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
