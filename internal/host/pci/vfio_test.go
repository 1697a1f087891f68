// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package pci_test

import (
	"strings"
	"testing"

	"github.com/weftnet/weft/internal/host/pci"
)

// A kernel driver enables its functions too.
func TestOnlyAnEnabledVFIOFunctionIsOpen(t *testing.T) {
	for _, c := range []struct {
		driver, enable string
		want           bool
	}{{"vfio-pci", "1", true}, {"vfio-pci", "0", false}, {"iavf", "1", false}} {
		files := nicFiles()
		files[root+"0000:03:00.2/driver"] = "-> ../../../../bus/pci/drivers/" + c.driver
		files[root+"0000:03:00.2/enable"] = c.enable + "\n"

		f, err := tree(t, files).Function("0000:03:00.2")

		must(t, err)
		if f.Opened != c.want {
			t.Errorf("%s with enable %s: Opened is %t", c.driver, c.enable, f.Opened)
		}
	}
}

func TestNoIOMMU(t *testing.T) {
	files := nicFiles()
	for _, step := range []struct{ want, fix string }{
		{"module is not loaded", "bus/pci/drivers/vfio-pci/bind"},
		{"no IOMMU group", "module/vfio/parameters/enable_unsafe_noiommu_mode"},
	} {
		if err := tree(t, files).CheckVFIO(pci.Function{}); err == nil || !strings.Contains(err.Error(), step.want) {
			t.Errorf("got %v, want %q", err, step.want)
		}
		files[step.fix] = "Y\n"
	}
	files[root+"0000:03:00.2/driver"] = "-> ../../../../bus/pci/drivers/vfio-pci"
	files["kernel/iommu_groups/17/name"] = "vfio-noiommu\n"
	m := tree(t, files)
	must(t, m.CheckVFIO(pci.Function{}))
	if f, err := m.Function("0000:03:00.2"); err != nil || !f.NoIOMMU {
		t.Errorf("got %+v, %v", f, err)
	}
}

func TestSharedIOMMUGroup(t *testing.T) {
	for other, viable := range map[string]bool{"0000:03:00.0": false, "0000:03:00.3": true} { // bound and unbound
		files := nicFiles()
		files["bus/pci/drivers/vfio-pci/bind"] = ""
		for _, addr := range []string{"0000:03:00.2", other} {
			files["kernel/iommu_groups/17/devices/"+addr] = "-> ../../../../" + root + addr
		}
		if err := tree(t, files).CheckVFIO(pci.Function{Addr: "0000:03:00.2", IOMMUGroup: "17"}); (err == nil) != viable {
			t.Errorf("group with %s: %v", other, err)
		}
	}
}
