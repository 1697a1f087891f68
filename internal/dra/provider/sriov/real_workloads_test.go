// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package sriov

import (
	"errors"
	"io/fs"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/vishvananda/netlink"

	"github.com/weftnet/weft/api/v2alpha1"
	"github.com/weftnet/weft/internal/dra/device"
	"github.com/weftnet/weft/internal/eventually"
	"github.com/weftnet/weft/internal/host/kernel"
)

// realVF is a manager and one VF of the lab VM.
type realVF struct {
	*Manager
	kernel *kernel.Host
	dev    Device
}

func noError(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func TestRealWorkloads(t *testing.T) {
	machine, pf := realPF(t)
	noError(t, machine.SetNumVFs(pf.Addr, 1))
	defer machine.SetNumVFs(pf.Addr, 0)
	functions, err := machine.Functions()
	noError(t, err)
	r := realVF{
		Manager: New(Config{Kernel: machine, Log: slog.New(slog.NewTextHandler(t.Output(), nil))}),
		kernel:  machine,
		dev:     fromFunction(newInventory(functions).vfs[pf.Addr][0], pf),
	}
	r.dev.KernelIfaceName = r.link(t).Name
	// igb rejects a rate without carrier, and a VF that resets just as the carrier returns is not told its MAC.
	eventually.True(t, "the PF's carrier", func() bool {
		link, err := machine.LinkOf(kernel.Namespace{}, pf.Addr)
		return err == nil && link.Running
	})
	t.Run("MTU", r.mtu)
	t.Run("adopted MAC", r.adoptedMAC)
	t.Run("settings", r.settings)
	t.Run("VFIO", r.vfio)
	t.Run("soft-RoCE", r.softRoCE)
	t.Run("trusted MAC", r.trustedMAC) // last, because igb treats the restored MAC as the administrator's
}

func (r realVF) link(t *testing.T) (link kernel.Link) {
	t.Helper()
	eventually.NoError(t, "the VF's link", func() (err error) {
		link, err = r.Link(kernel.Namespace{}, r.dev, nil)
		return err
	})
	return link
}

// free retries like the kubelet, because a busy VM can exceed driverTimeout.
func (r realVF) free(t *testing.T, config v2alpha1.DeviceConfig, saved device.Saved) {
	t.Helper()
	eventually.NoError(t, "Free", func() error { return r.Free(t.Context(), r.dev, config, saved) })
}

// Inspect and the kernel agree on the largest MTU.
func (r realVF) mtu(t *testing.T) {
	link := r.link(t)
	for mtu, valid := range map[int]bool{link.MaxMTU: true, link.MaxMTU + 1: false} {
		_, inspected := r.Inspect(r.dev, v2alpha1.DeviceConfig{MTU: int32(mtu)})
		_, set := r.kernel.Restore(kernel.Namespace{}, link.Index, kernel.LinkState{MTU: mtu})
		if (inspected == nil) != valid || (set == nil) != valid {
			t.Errorf("MTU %d: Inspect: %v; kernel: %v", mtu, inspected, set)
		}
	}
	_, err := r.kernel.Restore(kernel.Namespace{}, link.Index, kernel.StateOf(link))
	noError(t, err)
}

// igb applies or rejects each setting, and the VF is restored in both cases.
func (r realVF) settings(t *testing.T) {
	read := func() kernel.VF {
		vf, err := r.kernel.VF(r.dev.pf, r.dev.VFID)
		noError(t, err)
		return vf
	}
	for config, supported := range map[v2alpha1.DeviceConfig]bool{
		{Trust: v2alpha1.On}: true, {SpoofCheck: v2alpha1.Off}: true, {VLAN: 5, VLANQoS: 3}: true, {MaxTxRate: 100}: true,
		{VLAN: 5, VLANProto: v2alpha1.VLANProto8021AD}: false, {LinkState: "disable"}: false, {MinTxRate: 10, MaxTxRate: 100}: false,
	} {
		before := read()
		setting := device.VFSettings(config, false)[0]
		saved, err := r.Inspect(r.dev, config)
		noError(t, err)
		_, err = r.Setup(t.Context(), r.dev, config, saved)
		t.Logf("%s: %v", setting.Name, err)
		if (err == nil) != supported || setting.Equal(read(), setting.Write) != supported {
			t.Errorf("%s: the VF is %+v, %v; want applied=%t", setting.Name, read(), err, supported)
		}
		r.free(t, config, saved)
		if diff := cmp.Diff(before, read()); diff != "" {
			t.Errorf("VF after %s (-want +got):\n%s", setting.Name, diff)
		}
	}
}

// Without saved state, an untouched MAC stays and a pod's goes, although igbvf made it the permanent one.
func (r realVF) adoptedMAC(t *testing.T) {
	before := r.link(t)
	r.free(t, v2alpha1.DeviceConfig{}, nil)
	if got := r.link(t).MAC; !cmp.Equal(got, before.MAC) {
		t.Errorf("the untouched MAC %s became %s", before.MAC, got)
	}
	pods := net.HardwareAddr{2, 9, 9, 9, 9, 9}
	noError(t, r.kernel.Configure(kernel.Namespace{}, before.Index, kernel.LinkConfig{MAC: pods}))
	noError(t, r.kernel.SetUp(kernel.Namespace{}, before.Index, false))
	if got := r.link(t).PermMAC; !cmp.Equal(got, pods) {
		t.Fatalf("igbvf kept the permanent MAC %s", got)
	}
	r.free(t, v2alpha1.DeviceConfig{}, nil)
	if cmp.Equal(r.link(t).MAC, pods) {
		t.Error("the VF still has the pod's MAC")
	}
}

// The MAC that a trusted VF chooses survives the repair of its VLAN, but not the release.
func (r realVF) trustedMAC(t *testing.T) {
	read := func() kernel.VF {
		vf, err := r.kernel.VF(r.dev.pf, r.dev.VFID)
		noError(t, err)
		return vf
	}
	before := r.link(t)
	config := v2alpha1.DeviceConfig{MAC: claimedMAC, VLAN: 5, Trust: v2alpha1.On}
	saved, err := r.Inspect(r.dev, config)
	noError(t, err)
	dev, err := r.Setup(t.Context(), r.dev, config, saved)
	noError(t, err)
	eventually.NoError(t, "the VF to change its MAC", func() error {
		return r.kernel.Configure(kernel.Namespace{}, before.Index, kernel.LinkConfig{MAC: chosenMAC})
	})
	noError(t, r.kernel.SetVF(r.dev.pf, r.dev.VFID, kernel.VFChange{VLAN: new(0)}))
	noError(t, r.Repair(t.Context(), []device.Allocation{{PreparedDevice: dev, Config: config, Saved: saved}}))
	if vf := read(); !cmp.Equal(vf.MAC, chosenMAC) || vf.VLAN != 5 {
		t.Errorf("the repaired VF is %+v, want the MAC %s and the VLAN 5", vf, chosenMAC)
	}
	r.free(t, config, saved)
	if got := r.link(t).MAC; !cmp.Equal(got, before.MAC) || cmp.Equal(read().MAC, chosenMAC) {
		t.Errorf("the released VF has the MAC %s, and %s on its PF; want %s", got, read().MAC, before.MAC)
	}
}

// The VF is bound, bound again after it was recreated, and restored, also after a kill during Rebind.
func (r realVF) vfio(t *testing.T) {
	before := kernel.StateOf(r.link(t))
	config := v2alpha1.DeviceConfig{Driver: v2alpha1.DriverVFIO, VLAN: 100}
	saved, err := r.Inspect(r.dev, config)
	noError(t, err)
	expectRestored := func() {
		t.Helper()
		r.free(t, config, saved)
		vf, err := r.kernel.VF(r.dev.pf, 0)
		if diff := cmp.Diff(before, kernel.StateOf(r.link(t))); diff != "" || err != nil || vf.VLAN != 0 {
			t.Errorf("VLAN %d, error %v, link (-want +got):\n%s", vf.VLAN, err, diff)
		}
	}
	dir := "/sys/bus/pci/devices/" + string(r.dev.Addr)
	noError(t, os.WriteFile(dir+"/driver_override", []byte(config.Driver), 0))
	noError(t, os.WriteFile(dir+"/driver/unbind", []byte(r.dev.Addr), 0))
	expectRestored()

	var bound device.Device
	eventually.NoError(t, "Setup", func() (err error) {
		bound, err = r.Setup(t.Context(), r.dev, config, saved)
		return err
	})
	expectNodes(t, r.Nodes(bound), "/dev/vfio/vfio /dev/vfio/")
	noError(t, errors.Join(r.kernel.SetNumVFs(r.dev.pf, 0), r.kernel.SetNumVFs(r.dev.pf, 1)))
	eventually.NoError(t, "Repair", func() error {
		return r.Repair(t.Context(), []device.Allocation{{PreparedDevice: bound, Config: config}})
	})
	expectNodes(t, r.Nodes(bound), "/dev/vfio/vfio /dev/vfio/")
	expectRestored()
}

func expectNodes(t *testing.T, nodes []string, prefix string) {
	t.Helper()
	if !strings.HasPrefix(strings.Join(nodes, " "), prefix) {
		t.Errorf("got nodes %q, want %q", nodes, prefix)
	}
	for _, path := range nodes {
		f, err := os.OpenFile(path, os.O_RDWR, 0)
		noError(t, err)
		f.Close()
	}
}

// In shared mode a pod already sees the RDMA device. In exclusive mode the kernel's refusal to move
// soft-RoCE is reported. Discovery cannot be tested, because soft-RoCE has no PCI parent in sysfs.
func (r realVF) softRoCE(t *testing.T) {
	noError(t, netlink.RdmaLinkAdd("rxe0", "rxe", r.link(t).Name))
	defer netlink.RdmaLinkDel("rxe0")
	for _, step := range []struct {
		mode string
		want error
	}{{"exclusive", syscall.EOPNOTSUPP}, {"shared", nil}} {
		// The mode can change only once the kernel has destroyed all other namespaces.
		eventually.NoError(t, step.mode+" mode", func() error { return netlink.RdmaSystemSetNetnsMode(step.mode) })
		host, pod := kernel.Namespace{}, kernel.Namespace{Path: filepath.Join(t.TempDir(), "netns")}
		n, err := kernel.CreateNetns(pod.Path)
		noError(t, err)
		if err := r.kernel.MoveRDMA("rxe0", host, pod); !errors.Is(err, step.want) {
			t.Errorf("%s mode: got %v, want %v", step.mode, err, step.want)
		}
		if err := r.kernel.MoveRDMA("missing0", host, pod); !errors.Is(err, fs.ErrNotExist) {
			t.Errorf("%s mode: missing device: %v", step.mode, err)
		}
		noError(t, errors.Join(r.kernel.MoveRDMA("rxe0", pod, host), n.Close(), kernel.RemoveNetns(pod.Path)))
	}
}
