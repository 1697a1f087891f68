// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package handover_test

import (
	"errors"
	"fmt"
	"log/slog"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"k8s.io/apimachinery/pkg/types"

	"github.com/weftnet/weft/api/v2alpha1"
	"github.com/weftnet/weft/internal/dra/device"
	"github.com/weftnet/weft/internal/dra/handover"
	"github.com/weftnet/weft/internal/dra/provider/sriov"
	"github.com/weftnet/weft/internal/dra/state"
	"github.com/weftnet/weft/internal/eventually"
	"github.com/weftnet/weft/internal/host/kernel"
	"github.com/weftnet/weft/internal/host/kernel/kerneltest"
	"github.com/weftnet/weft/internal/host/pci"
)

// vfs makes VFs of a PF, and waits for their links.
func vfs(t *testing.T, machine *kernel.Host, count int) (pf pci.Function, all []pci.Addr) {
	t.Helper()
	functions, err := machine.Functions()
	check(t, err)
	for _, f := range functions {
		if f.TotalVFs > 0 && len(f.Netdevs) > 0 {
			pf = f
			break
		}
	}
	if pf.Addr == "" {
		t.Fatal("the machine has no PF")
	}

	link, err := machine.LinkOf(kernel.Namespace{}, pf.Addr)
	check(t, err)
	check(t, machine.SetUp(kernel.Namespace{}, link.Index, true))
	check(t, machine.SetNumVFs(pf.Addr, 0))
	check(t, machine.SetNumVFs(pf.Addr, count))
	t.Cleanup(func() { check(t, machine.SetNumVFs(pf.Addr, 0)) })
	pf, err = machine.Function(pf.Addr)
	check(t, err)

	for i := range count {
		eventually.True(t, fmt.Sprintf("VF %d has a link", i), func() bool {
			functions, err := machine.Functions()
			check(t, err)
			for _, f := range functions {
				if f.PF == pf.Addr && f.VFID == i && len(f.Netdevs) > 0 {
					all = append(all, f.Addr)
					return true
				}
			}
			return false
		})
	}
	return pf, all
}

// newVFs is a node on which pod p1 has two real VFs, as net0 and net1.
func newVFs(t *testing.T) (r *real, pf pci.Function, addrs []pci.Addr) {
	t.Helper()
	if !kerneltest.InMachine() {
		t.Skip("needs a kernel with SR-IOV virtual functions: make vm-test runs it in one")
	}
	machine, err := kernel.Open("/sys")
	check(t, err)
	t.Cleanup(func() { check(t, machine.Close()) })
	pf, addrs = vfs(t, machine, 2)

	log := slog.New(slog.NewTextHandler(t.Output(), nil))
	manager := sriov.New(sriov.Config{Kernel: machine, Log: log})
	store, err := state.New(log)
	check(t, err)

	for i, addr := range addrs {
		link, err := machine.LinkOf(kernel.Namespace{}, addr)
		check(t, err)
		f, err := machine.Function(addr)
		check(t, err)
		dev, err := manager.RestoreDevice(fmt.Appendf(nil,
			`{"Addr":%q,"Driver":%q,"PFName":%q,"VFID":%d,"KernelIfaceName":%q}`, addr, f.Driver, pf.Netdevs[0], f.VFID, link.Name))
		check(t, err)

		config := v2alpha1.DeviceConfig{PodIfName: fmt.Sprint("net", i), VLAN: 100}
		saved, err := manager.Inspect(dev, config)
		check(t, err)
		dev, err = manager.Setup(t.Context(), dev, config, saved)
		check(t, err)
		store.Put(device.Allocation{
			DeviceName:     dev.Name(),
			Manager:        device.SRIOV,
			PreparedDevice: dev,
			Pool:           "pool",
			PodUID:         "p1",
			ClaimUID:       types.UID(fmt.Sprint("c", i)),
			Config:         config,
			Saved:          saved,
		})
	}

	h, err := handover.New(handover.Config{
		StateDir: t.TempDir(),
		Managers: map[device.ManagerType]device.Manager{device.SRIOV: manager},
		Store:    store,
		Kernel:   machine,
		Log:      log,
	})
	check(t, err)
	t.Cleanup(func() { check(t, h.Close()) })
	return &real{kernel: machine, store: store, h: h}, pf, addrs
}

// homes returns the state of the VFs' host links.
func (r *real) homes(t *testing.T, addrs []pci.Addr) (all []kernel.LinkState) {
	t.Helper()
	for _, addr := range addrs {
		link, err := r.kernel.LinkOf(kernel.Namespace{}, addr)
		check(t, err)
		all = append(all, kernel.StateOf(link))
	}
	return all
}

// Real VFs are restored after Detach, and after the kernel returns them from a destroyed namespace.
func TestVFs(t *testing.T) {
	r, _, addrs := newVFs(t)
	before := r.homes(t, addrs)
	for _, end := range []string{"detached", "gone"} {
		path := kerneltest.RemovableNetns(t)
		given, err := r.h.Attach(t.Context(), sandboxAt(end, path))
		check(t, err)
		there := r.links(t, path)
		assert.Len(t, given, 2)
		require.Len(t, there, 2)
		assert.True(t, there["net0"].Up, `there["net0"].Up`)
		assert.True(t, there["net1"].Up, `there["net1"].Up`)
		if end == "gone" {
			r.destroyNetns(t, path, addrs)
		}
		check(t, r.h.Detach(t.Context(), end))
		assert.Equal(t, before, r.homes(t, addrs), end)
	}
}

// The next sandbox gets the VFs of one that vanished, and Return restores them.
func TestVFsOfLostSandbox(t *testing.T) {
	r, _, addrs := newVFs(t)
	before := r.homes(t, addrs)
	first, second := kerneltest.RemovableNetns(t), kerneltest.RemovableNetns(t)
	_, err := r.h.Attach(t.Context(), sandboxAt("s1", first))
	check(t, err)
	r.destroyNetns(t, first, addrs)
	_, err = r.h.Attach(t.Context(), sandboxAt("s2", second))
	check(t, err)
	check(t, r.h.Detach(t.Context(), "s1"))
	if there := r.links(t, second); len(there) != 2 {
		t.Errorf("the pod has %+v", there)
	}
	check(t, r.h.Return(t.Context(), "c0", "p1"))
	check(t, r.h.Return(t.Context(), "c1", "p1"))
	if diff := cmp.Diff(before, r.homes(t, addrs)); diff != "" {
		t.Errorf("the VFs changed (-before +now):\n%s", diff)
	}
}

// VFs destroyed while in a pod count as returned.
func TestVFsDestroyed(t *testing.T) {
	r, pf, addrs := newVFs(t)
	path := kerneltest.RemovableNetns(t)
	_, err := r.h.Attach(t.Context(), sandboxAt("s1", path))
	check(t, err)
	check(t, r.kernel.SetNumVFs(pf.Addr, 0))
	if there := r.links(t, path); len(there) > 0 {
		t.Errorf("the pod has %+v", there)
	}
	check(t, r.h.Detach(t.Context(), "s1"))
	if _, err := r.kernel.LinkOf(kernel.Namespace{}, addrs[0]); !errors.Is(err, kernel.ErrNoLink) {
		t.Errorf("error is %v", err)
	}
}

// destroyNetns removes a namespace and waits for the kernel to return its VFs. In a busy VM that can
// exceed returnTimeout, after which a real caller would retry.
func (r *real) destroyNetns(t *testing.T, path string, addrs []pci.Addr) {
	t.Helper()
	check(t, kernel.RemoveNetns(path))
	for _, addr := range addrs {
		eventually.NoError(t, "VF "+string(addr)+" on the host", func() error {
			_, err := r.kernel.LinkOf(kernel.Namespace{}, addr)
			return err
		})
	}
}
