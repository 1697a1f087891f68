// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package doctor

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/weftnet/weft/internal/cli/output"
	"github.com/weftnet/weft/internal/host/kernel"
	"github.com/weftnet/weft/internal/host/pci"
)

// NIC is the output of doctor --nic.
type NIC struct {
	Kernel        string   `json:"kernel"`
	Interface     string   `json:"interface"`
	State         string   `json:"state"` // up, down or no-carrier
	MTU           int      `json:"mtu"`
	PCIAddress    string   `json:"pciAddress"`
	Vendor        string   `json:"vendor"`
	Device        string   `json:"device"`
	Driver        string   `json:"driver"`
	DriverVersion string   `json:"driverVersion,omitempty"` // out-of-tree drivers only
	SwitchMode    string   `json:"switchMode"`              // legacy, switchdev or unknown
	NUMANode      int      `json:"numaNode"`                // -1: none
	PCIeRoot      string   `json:"pcieRoot"`
	IOMMU         bool     `json:"iommu"`
	PF            string   `json:"pf,omitempty"` // set if the interface is itself a VF
	TotalVFs      int      `json:"totalVFs"`
	NumVFs        int      `json:"numVFs"`
	VFs           []NICVF  `json:"vfs"`
	Problems      []string `json:"problems"` // attributes that could not be read
}

// NICVF combines a VF's sysfs attributes with the settings that its PF reports.
type NICVF struct {
	ID         int    `json:"id"`
	PCIAddress string `json:"pciAddress"`
	Driver     string `json:"driver"`
	Interface  string `json:"interface"` // "": none in this network namespace
	IOMMUGroup string `json:"iommuGroup,omitempty"`
	MAC        string `json:"mac"`
	VLAN       int    `json:"vlan"`
	QoS        int    `json:"qos"`
	Trust      *bool  `json:"trust,omitempty"`
	Spoof      *bool  `json:"spoofCheck,omitempty"`
}

// nicReader is the part of the kernel API that DescribeNIC needs.
type nicReader interface {
	Functions() ([]pci.Function, error)
	LinkOf(ns kernel.Namespace, addr pci.Addr) (kernel.Link, error)
	Link(ns kernel.Namespace, name string) (kernel.Link, error)
	VF(pf pci.Addr, vf int) (kernel.VF, error)
	SwitchMode(pf pci.Addr) (string, error)
}

// DescribeNIC describes the NIC behind an interface name or alternative name. Errors reading single
// attributes are recorded in Problems.
func DescribeNIC(host nicReader, sysfs, name string) (*NIC, error) {
	link, err := host.Link(kernel.Namespace{}, name)
	if err != nil {
		return nil, fmt.Errorf("interface %s: %w", name, err)
	}
	if link.PCI == "" {
		return nil, fmt.Errorf("interface %s is not a PCI device (kind %q); name a physical NIC", name, link.Kind)
	}
	functions, err := host.Functions()
	n := &NIC{Interface: link.Name, State: linkState(link), MTU: link.MTU, PCIAddress: string(link.PCI), Kernel: release(), VFs: []NICVF{}, Problems: []string{}}
	n.problem(err)
	i := slices.IndexFunc(functions, func(f pci.Function) bool { return f.Addr == link.PCI })
	if i < 0 {
		return nil, errors.Join(fmt.Errorf("interface %s: its PCI device %s is not listed as a network device in %s", name, link.PCI, sysfs), err)
	}
	n.describe(functions[i], host, sysfs)
	for _, f := range functions {
		n.IOMMU = n.IOMMU || f.IOMMUGroup != ""
		if f.PF == link.PCI {
			n.VFs = append(n.VFs, n.vf(f, host))
		}
	}
	slices.SortFunc(n.VFs, func(a, b NICVF) int { return a.ID - b.ID })
	return n, nil
}

func linkState(link kernel.Link) string {
	switch {
	case !link.Up:
		return "down"
	case !link.Running:
		return "no-carrier"
	}
	return "up"
}

func (n *NIC) problem(err error) {
	if err != nil {
		n.Problems = append(n.Problems, err.Error())
	}
}

func (n *NIC) describe(f pci.Function, host nicReader, sysfs string) {
	n.Vendor = f.Vendor
	n.Device = f.Device
	n.Driver = f.Driver
	n.NUMANode = f.NUMANode
	n.PCIeRoot = f.PCIeRoot
	n.PF = string(f.PF)
	n.TotalVFs = f.TotalVFs
	n.NumVFs = f.NumVFs
	n.SwitchMode = "unknown"
	if mode, err := host.SwitchMode(f.Addr); err == nil {
		n.SwitchMode = mode
	} else if !errors.Is(err, fs.ErrNotExist) {
		n.problem(err)
	}
	version, err := os.ReadFile(filepath.Join(sysfs, "bus/pci/drivers", f.Driver, "module/version"))
	if err == nil {
		n.DriverVersion = strings.TrimSpace(string(version))
	} else if !errors.Is(err, fs.ErrNotExist) {
		n.problem(err)
	}
}

func (n *NIC) vf(f pci.Function, host nicReader) NICVF {
	vf := NICVF{ID: f.VFID, PCIAddress: string(f.Addr), Driver: f.Driver, IOMMUGroup: f.IOMMUGroup}
	if link, err := host.LinkOf(kernel.Namespace{}, f.Addr); err == nil {
		vf.Interface = link.Name
	} else if !errors.Is(err, kernel.ErrNoLink) {
		n.problem(err)
	}
	state, err := host.VF(f.PF, f.VFID)
	if err != nil {
		n.problem(err)
		return vf
	}
	vf.MAC = state.MAC.String()
	vf.VLAN = state.VLAN
	vf.QoS = state.QoS
	vf.Trust = state.Trust
	vf.Spoof = state.Spoof
	return vf
}

func release() string {
	var name unix.Utsname
	if err := unix.Uname(&name); err != nil {
		return err.Error()
	}
	return unix.ByteSliceToString(name.Release[:])
}

// WriteTable prints the NIC and its VFs.
func (n *NIC) WriteTable(w io.Writer) error {
	iommu := "yes"
	if !n.IOMMU {
		iommu = "no (VFs cannot be bound to vfio-pci)"
	}

	p := output.Page{W: w}
	p.Table([][]string{
		{"kernel:", n.Kernel},
		{"interface:", n.Interface},
		{"state:", n.State},
		{"MTU:", fmt.Sprint(n.MTU)},
		{"PCI address:", n.PCIAddress + " (" + n.Vendor + ":" + n.Device + ")"},
		{"driver:", n.Driver + " " + n.DriverVersion},
		{"switch mode:", n.SwitchMode},
		{"NUMA node:", fmt.Sprint(n.NUMANode)},
		{"PCIe root:", n.PCIeRoot},
		{"IOMMU:", iommu},
		{"virtual functions:", n.counts()},
	})

	rows := [][]string{{"VF", "PCI ADDRESS", "DRIVER", "INTERFACE", "IOMMU GROUP", "MAC", "VLAN", "QOS", "TRUST", "SPOOF CHECK"}}
	for _, vf := range n.VFs {
		rows = append(rows, []string{
			fmt.Sprint(vf.ID), vf.PCIAddress, output.Dash(vf.Driver), output.Dash(vf.Interface), output.Dash(vf.IOMMUGroup),
			output.Dash(vf.MAC), fmt.Sprint(vf.VLAN), fmt.Sprint(vf.QoS), onOff(vf.Trust), onOff(vf.Spoof),
		})
	}
	if len(n.VFs) > 0 {
		p.Line("")
		p.Table(rows)
	}

	p.List("\nErrors:", n.Problems)
	return p.Err
}

func (n *NIC) counts() string {
	switch {
	case n.PF != "":
		return "none; this is a VF of " + n.PF
	case n.TotalVFs == 0:
		return "none; SR-IOV is unsupported, or disabled in the firmware or BIOS"
	}
	return fmt.Sprintf("%d of %d", n.NumVFs, n.TotalVFs)
}

func onOff(b *bool) string {
	switch {
	case b == nil:
		return "-"
	case *b:
		return "on"
	}
	return "off"
}
