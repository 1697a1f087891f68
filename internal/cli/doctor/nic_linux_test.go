// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package doctor_test

import (
	"bytes"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/weftnet/weft/internal/cli/doctor"
	"github.com/weftnet/weft/internal/host/kernel"
	"github.com/weftnet/weft/internal/host/kernel/kerneltest"
	"github.com/weftnet/weft/internal/host/pci"
)

// fakeNIC overrides the devlink switch mode.
type fakeNIC struct {
	*kerneltest.Host
	mode string
	err  error
}

func (c fakeNIC) SwitchMode(pci.Addr) (string, error) { return c.mode, c.err }

func newFakeNIC(t *testing.T) fakeNIC {
	t.Helper()
	const pf = pci.Addr("0000:03:00.0")
	m := kerneltest.NewHost()
	m.AddPF(pf, "ens1f0", 8)
	if err := m.SetNumVFs(pf, 2); err != nil {
		t.Fatal(err)
	}
	if err := m.SetVF(pf, 1, kernel.VFChange{VLAN: new(7), QoS: new(3)}); err != nil {
		t.Fatal(err)
	}
	return fakeNIC{Host: m, err: fs.ErrNotExist}
}

func TestDescribeNIC(t *testing.T) {
	c := newFakeNIC(t)
	sysfs := t.TempDir()
	c.ChangeFunction(kerneltest.VFAddr("0000:03:00.0", 0), func(f *pci.Function) { f.IOMMUGroup = "17" })
	driver := filepath.Join(sysfs, "bus/pci/drivers", functionOf(t, c).Driver, "module")
	if err := os.MkdirAll(driver, 0o755); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(driver, "version"), []byte("5.6.0-k\n"), 0o644); err != nil {
		t.Fatal(err)
	}

	n, err := doctor.DescribeNIC(c, sysfs, "ens1f0")
	if err != nil {
		t.Fatal(err)
	}

	want := &doctor.NIC{
		Interface:     "ens1f0",
		PCIAddress:    "0000:03:00.0",
		Driver:        functionOf(t, c).Driver,
		DriverVersion: "5.6.0-k",
		SwitchMode:    "unknown",
		IOMMU:         true,
		State:         "up",
		MTU:           1500,
		TotalVFs:      8,
		NumVFs:        2,
		Problems:      []string{},
		VFs: []doctor.NICVF{
			{ID: 0, PCIAddress: "0000:03:10.0", Interface: "ens1f0v0", IOMMUGroup: "17"}, {ID: 1, PCIAddress: "0000:03:10.2", Interface: "ens1f0v1", VLAN: 7, QoS: 3},
		},
	}
	ignore := cmp.Options{
		cmpopts.IgnoreFields(doctor.NIC{}, "Kernel", "Vendor", "Device", "NUMANode", "PCIeRoot"),
		cmpopts.IgnoreFields(doctor.NICVF{}, "MAC", "Trust", "Spoof", "Driver"),
	}
	if d := cmp.Diff(want, n, ignore); d != "" {
		t.Errorf("(-want +got):\n%s", d)
	}
	if n.Kernel == "" || n.VFs[0].MAC == "" || n.VFs[0].Driver == "" {
		t.Errorf("report %+v", n)
	}

	var text bytes.Buffer
	if err := n.WriteTable(&text); err != nil {
		t.Fatal(err)
	}
	for _, part := range []string{"2 of 8", "0000:03:10.2", "5.6.0-k", "unknown"} {
		if !strings.Contains(text.String(), part) {
			t.Errorf("the table lacks %q:\n%s", part, text.String())
		}
	}
}

func functionOf(t *testing.T, c fakeNIC) pci.Function {
	t.Helper()
	f, err := c.Function("0000:03:00.0")
	if err != nil {
		t.Fatal(err)
	}
	return f
}

func TestDescribeNICErrors(t *testing.T) {
	c := newFakeNIC(t)
	c.AddLink(kernel.Namespace{}, kernel.Link{Name: "br0", Kind: "bridge"})
	for name, want := range map[string]string{"none": "interface none", "br0": "not a PCI device"} {
		_, err := doctor.DescribeNIC(c, t.TempDir(), name)
		assert.ErrorContains(t, err, want, "DescribeNIC(%s)", name)
	}
	c.Fail("VF", errors.New("the NIC does not answer"))
	c.mode = "switchdev"
	c.err = nil
	n, err := doctor.DescribeNIC(c, t.TempDir(), "ens1f0")
	require.NoError(t, err)
	require.Len(t, n.Problems, 2)
	assert.Contains(t, n.Problems[0], "does not answer")
	assert.Len(t, n.VFs, 2)
	assert.Equal(t, "switchdev", n.SwitchMode)
	vf, err := doctor.DescribeNIC(c, t.TempDir(), "ens1f0v1")
	require.NoError(t, err, "a virtual function")
	assert.Equal(t, "0000:03:00.0", vf.PF, "a virtual function")
}

func TestNICShowsWhyItsLinkDoesNotWork(t *testing.T) {
	for up, want := range map[bool]string{true: "no-carrier", false: "down"} {
		c := newFakeNIC(t)
		c.SetCarrier("ens1f0", false)
		c.ChangeLink(kernel.Namespace{}, "ens1f0", func(l *kernel.Link) { l.Up = up })
		if n, err := doctor.DescribeNIC(c, t.TempDir(), "ens1f0"); err != nil || n.State != want {
			t.Errorf("got %+v, %v; want the state %s", n, err, want)
		}
	}
}
