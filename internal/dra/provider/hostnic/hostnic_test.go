// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package hostnic

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"

	"k8s.io/apimachinery/pkg/util/validation"

	"github.com/weftnet/weft/api/v2alpha1"
	"github.com/weftnet/weft/internal/host/kernel"
	"github.com/weftnet/weft/internal/host/kernel/kerneltest"
)

// Discovery and Inspect both reject an interface that stops being usable.
func TestUnusableInterfaces(t *testing.T) {
	const pf = "0000:03:00.0"
	for want, change := range map[string]func(*kernel.Link){
		"is up":             func(l *kernel.Link) { l.Up = true },
		"address 192.0.2.1": func(l *kernel.Link) { l.Addrs = []netip.Prefix{netip.MustParsePrefix("192.0.2.1/24")} },
		"port of bond0":     func(l *kernel.Link) { l.Master = "bond0" },
		"eth1.5 on top":     func(l *kernel.Link) { l.Uppers = []string{"eth1.5"} },
		"virtual link":      func(l *kernel.Link) { l.Parent = "" },
		"shares device":     func(l *kernel.Link) { l.Parent = "pci/" + pf },
		"has VFs":           func(l *kernel.Link) { l.PCI = pf },
		"is a VF":           func(l *kernel.Link) { l.PCI = kerneltest.VFAddr(pf, 0) },
		"has no interface":  func(l *kernel.Link) { l.Name = "other" },
	} {
		k := kerneltest.NewHost()
		k.AddPF(pf, "eth0", 1)
		if err := k.SetNumVFs(pf, 1); err != nil {
			t.Fatal(err)
		}
		k.AddLink(kernel.Namespace{}, kernel.Link{Name: "eth1", Parent: "virtio/virtio1"})
		k.AddLink(kernel.Namespace{}, kernel.Link{Name: "unlisted", Parent: "virtio/virtio2"})

		m := New(Config{Kernel: k, Prepared: func(string) bool { return false }})
		spec := v2alpha1.HostNICConfig{Enabled: true, IfNames: []string{"eth1"}}
		found := m.scan(spec).Devices
		if len(found) != 1 || found[0].Name() != "nic-eth1" {
			t.Fatalf("found %v", found)
		}

		k.ChangeLink(kernel.Namespace{}, "eth1", change)
		if got := m.scan(spec); len(got.Devices) > 0 || !strings.Contains(fmt.Sprint(got.Problems), want) {
			t.Errorf("scan: got %v, want %q", got, want)
		}
		if _, err := m.Inspect(found[0], v2alpha1.DeviceConfig{}); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("Inspect: got %v, want %q", err, want)
		}
	}
}

func TestFreeUnplugged(t *testing.T) {
	m := New(Config{Kernel: kerneltest.NewHost()})
	if err := m.Free(t.Context(), Device{IfName: "eth1", Parent: "virtio/virtio1"}, v2alpha1.DeviceConfig{}, nil); err != nil {
		t.Error(err)
	}
}

func TestNamesAreUniqueLabels(t *testing.T) {
	seen := map[string]bool{}
	for _, ifName := range []string{"a-b", "a.b", "a_b", "enP1s0", "enp1s0", "a-", "é"} {
		name := Device{IfName: ifName}.Name()
		if seen[name] || len(validation.IsDNS1123Label(name)) > 0 {
			t.Errorf("%s has device name %s", ifName, name)
		}
		seen[name] = true
	}
}
