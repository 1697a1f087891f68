// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package pci_test

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/stretchr/testify/assert"

	"github.com/weftnet/weft/internal/host/pci"
)

// tree builds a sysfs from file contents and "-> target" symlinks.
func tree(t *testing.T, files map[string]string) *pci.Bus {
	t.Helper()
	dir := t.TempDir()
	must(t, os.MkdirAll(filepath.Join(dir, "bus/pci/devices"), 0o755))
	for name, text := range files {
		path := filepath.Join(dir, name)
		must(t, os.MkdirAll(filepath.Dir(path), 0o755))
		if target, ok := strings.CutPrefix(text, "-> "); ok {
			must(t, os.Symlink(target, path))
		} else {
			must(t, os.WriteFile(path, []byte(text), 0o644))
		}
	}
	m, err := pci.Open(dir)
	must(t, err)
	t.Cleanup(func() { must(t, m.Close()) })
	return m
}

const (
	listed = "bus/pci/devices/"
	root   = "devices/pci0000:00/0000:00:02.0/"
)

// nicFiles describes a PF with two VFs behind a bridge, and a disk beside it.
func nicFiles() map[string]string {
	files := map[string]string{
		"devices/pci0000:00/0000:00:03.0/class": "0x010000\n",
		listed + "0000:00:03.0":                 "-> ../../../devices/pci0000:00/0000:00:03.0",
		root + "0000:03:00.0/sriov_totalvfs":    "8\n",
		root + "0000:03:00.0/sriov_numvfs":      "2\n",
		root + "0000:03:00.0/virtfn0":           "-> ../0000:03:00.2",
		root + "0000:03:00.0/virtfn1":           "-> ../0000:03:00.3",
		root + "0000:03:00.0/net/ens1f0/x":      "",
		root + "0000:03:00.2/physfn":            "-> ../0000:03:00.0",
		root + "0000:03:00.3/physfn":            "-> ../0000:03:00.0",
		root + "0000:03:00.2/net/ens1f0v0/x":    "",
		root + "0000:03:00.2/iommu_group":       "-> ../../../../kernel/iommu_groups/17",
	}
	for addr, driver := range map[string]string{"0000:03:00.0": "mlx5_core", "0000:03:00.2": "mlx5_core", "0000:03:00.3": ""} {
		files[listed+addr] = "-> ../../../" + root + addr
		files[root+addr+"/class"] = "0x020000\n"
		files[root+addr+"/vendor"] = "0x15b3\n"
		files[root+addr+"/device"] = "0x101d\n"
		files[root+addr+"/numa_node"] = "1\n"
		if driver != "" {
			files[root+addr+"/driver"] = "-> ../../../../bus/pci/drivers/" + driver
		}
	}
	return files
}

func nicFunctions() []pci.Function {
	f := pci.Function{
		Class:    0x020000,
		Vendor:   "0x15b3",
		Device:   "0x101d",
		Driver:   "mlx5_core",
		VFID:     -1,
		NUMANode: 1,
		PCIeRoot: "pci0000:00",
	}
	pf, first, second := f, f, f
	pf.Addr = "0000:03:00.0"
	pf.TotalVFs = 8
	pf.NumVFs = 2
	pf.Netdevs = []string{"ens1f0"}
	first.Addr = "0000:03:00.2"
	first.PF = pf.Addr
	first.VFID = 0
	first.Netdevs = []string{"ens1f0v0"}
	first.IOMMUGroup = "17"
	second.Addr = "0000:03:00.3"
	second.PF = pf.Addr
	second.VFID = 1
	second.Driver = ""
	return []pci.Function{pf, first, second}
}

func TestFunctions(t *testing.T) {
	for name, test := range map[string]struct {
		change  func(files map[string]string)
		want    func(all []pci.Function) []pci.Function
		wantErr string
	}{
		"a NIC": {},
		"representors": {
			change: func(files map[string]string) {
				delete(files, root+"0000:03:00.0/net/ens1f0/x")
				files[root+"0000:03:00.0/net/ens1f0/phys_port_name"] = "p0\n"
				files[root+"0000:03:00.0/net/a_pf0vf0/phys_port_name"] = "pf0vf0\n"
				files[root+"0000:03:00.0/net/b_pf0vf1/phys_port_name"] = "c1pf0vf1\n"
			},
			want: func(all []pci.Function) []pci.Function {
				all[0].Netdevs = []string{"ens1f0", "a_pf0vf0", "b_pf0vf1"}
				return all
			},
		},
		"read from uevent": {
			change: func(files map[string]string) {
				for _, addr := range []string{"0000:03:00.0", "0000:03:00.2", "0000:03:00.3"} {
					for _, attr := range []string{"class", "vendor", "device"} {
						delete(files, root+addr+"/"+attr)
					}
					delete(files, root+addr+"/driver")
					files[root+addr+"/uevent"] = "PCI_CLASS=20000\nPCI_ID=15B3:101D\nPCI_SUBSYS_ID=15B3:0001\n"
				}
				files[root+"0000:03:00.0/uevent"] += "DRIVER=mlx5_core\n"
				files[root+"0000:03:00.2/driver"] = "-> ../../../../bus/pci/drivers/mlx5_core"
				files["devices/pci0000:00/0000:00:03.0/uevent"] = "DRIVER=nvme\nPCI_CLASS=10802\nPCI_ID=8086:0001\n"
			},
		},
		"incomplete uevents": {
			change: func(files map[string]string) {
				files[root+"0000:03:00.0/uevent"] = "DRIVER=other\nPCI_CLASS=20000\nPCI_ID=15B3\n"
				files[root+"0000:03:00.2/uevent"] = "DRIVER=other\nPCI_CLASS=0x20000\nPCI_ID=15B3:101D\n"
				files[root+"0000:03:00.3/uevent"] = "-> /etc/passwd"
			},
		},
		"one function without a uevent file": {
			change: func(files map[string]string) {
				for _, addr := range []string{"0000:03:00.0", "0000:03:00.3"} {
					files[root+addr+"/uevent"] = "PCI_CLASS=20000\nPCI_ID=15B3:101D\n"
				}
			},
		},
		"non-numeric attribute": {
			change: func(files map[string]string) { files[root+"0000:03:00.2/numa_node"] = "all\n" },
			want: func(all []pci.Function) []pci.Function {
				all[1].NUMANode = -1
				return all
			},
			wantErr: "read PCI function 0000:03:00.2: read numa_node",
		},
		"non-numeric class": {
			change:  func(files map[string]string) { files[root+"0000:03:00.3/class"] = "network\n" },
			want:    func(all []pci.Function) []pci.Function { return all[:2] },
			wantErr: "read class of 0000:03:00.3",
		},
		"a VF that its PF does not list": {
			change: func(files map[string]string) { delete(files, root+"0000:03:00.0/virtfn1") },
			want: func(all []pci.Function) []pci.Function {
				all[2].VFID = -1
				return all
			},
			wantErr: "PF 0000:03:00.0 has no virtfn link to 0000:03:00.3",
		},
		"function removed while it is read": {
			change: func(files map[string]string) { delete(files, root+"0000:03:00.3/class") },
			want:   func(all []pci.Function) []pci.Function { return all[:2] },
		},
		"name is not a PCI address": {
			change:  func(files map[string]string) { files[listed+"nonsense/class"] = "0x020000\n" },
			wantErr: `"nonsense" is not a PCI address`,
		},
		"links that lead out": {
			change: func(files map[string]string) {
				delete(files, root+"0000:03:00.3/class")
				files[root+"0000:03:00.3/class"] = "-> /etc/passwd"
			},
			want:    func(all []pci.Function) []pci.Function { return all[:2] },
			wantErr: "class: unexpected symbolic link",
		},
	} {
		t.Run(name, func(t *testing.T) {
			files := nicFiles()
			want := nicFunctions()
			if test.change != nil {
				test.change(files)
			}
			if test.want != nil {
				want = test.want(want)
			}

			all, err := tree(t, files).Functions()
			assert.Equal(t, want, all)
			if test.wantErr == "" {
				assert.NoError(t, err)
			} else {
				assert.ErrorContains(t, err, test.wantErr)
			}
		})
	}
}

func TestFunction(t *testing.T) {
	m := tree(t, nicFiles())
	for _, want := range nicFunctions() {
		if got, err := m.Function(want.Addr); err != nil || cmp.Diff(want, got) != "" {
			t.Errorf("Function(%s): got the error %v and (-want +got):\n%s", want.Addr, err, cmp.Diff(want, got))
		}
	}
	if _, err := m.Function("0000:03:00.7"); !errors.Is(err, fs.ErrNotExist) {
		t.Error(err)
	}
	if _, err := m.Function("../0000:03:00.2"); err == nil {
		t.Error("a path was accepted as a PCI address")
	}
}

func TestOpenWithoutSysfs(t *testing.T) {
	if _, err := pci.Open(filepath.Join(t.TempDir(), "none")); !errors.Is(err, fs.ErrNotExist) {
		t.Error(err)
	}
	m, err := pci.Open(t.TempDir())
	must(t, err)
	defer m.Close()
	if _, err := m.Functions(); !errors.Is(err, fs.ErrNotExist) {
		t.Error(err)
	}
}

func TestSetNumVFsWrites(t *testing.T) {
	m := tree(t, nicFiles())
	must(t, m.SetNumVFs("0000:03:00.0", 4))
	if f, err := m.Function("0000:03:00.0"); err != nil || f.NumVFs != 4 {
		t.Errorf("Function() = %+v, %v; want 4 VFs", f, err)
	}
	if err := m.SetNumVFs("0000:03:00.2", 4); !errors.Is(err, fs.ErrNotExist) {
		t.Error(err)
	}
	if err := m.SetNumVFs("../x", 4); err == nil {
		t.Error("a path was accepted as a PCI address")
	}
}

func TestParseAddr(t *testing.T) {
	for s, good := range map[string]bool{
		"0000:03:00.1": true, "10000:e1:1f.7": true, "0000:03:00.8": false, "0000:03:20.0": false, "0000:3:00.1": false,
		"0000:03:00:1": false, "0000:0g:00.1": false, "0000:03:00.1 ": false, "": false, "000:03:00.1": false,
		"0000:03:0F.1": false, "123456789:03:00.1": false,
	} {
		if addr, err := pci.ParseAddr(s); (err == nil) != good || good && string(addr) != s {
			t.Errorf("ParseAddr(%q) = %q, %v; want success %t", s, addr, err, good)
		}
	}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
