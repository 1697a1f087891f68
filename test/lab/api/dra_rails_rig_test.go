// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package api_test

import (
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"strings"
	"testing"

	"github.com/weftnet/weft/internal/host/kernel"
	"github.com/weftnet/weft/internal/host/pci"
)

const railCount = 8

// gpuNIC is a NIC of the imitated GPU node.
type gpuNIC struct {
	name, root, linkLayer string
	addr                  pci.Addr
}

// rootOf returns the PCIe root of a rail. Two rails and two GPUs share each.
func rootOf(rail int) string { return fmt.Sprintf("pci0000:%d0", 1+rail/2) }

// gpuNICs returns two Ethernet storage NICs and the rails. The storage NICs sort first, and share the roots of GPUs.
func gpuNICs(linkLayer string) []gpuNIC {
	all := []gpuNIC{{"data0", rootOf(0), "Ethernet", "0000:11:00.0"}, {"data1", rootOf(4), "Ethernet", "0000:31:00.0"}}
	for rail := range railCount {
		addr := pci.Addr(fmt.Sprintf("0000:%d%d:00.0", 1+rail/2, 2+rail%2))
		all = append(all, gpuNIC{fmt.Sprint("rail", rail), rootOf(rail), linkLayer, addr})
	}
	return all
}

// imitateSysfs returns a real kernel.Host on a directory that describes the NICs. The i-th has the node uverbs<i>.
func imitateSysfs(t *testing.T, nics []gpuNIC) *kernel.Host {
	t.Helper()
	dir := t.TempDir()
	put := func(name, text string) {
		name = filepath.Join(dir, name)
		noError(t, os.MkdirAll(filepath.Dir(name), 0o755))
		if target, isLink := strings.CutPrefix(text, "-> "); isLink {
			noError(t, os.Symlink(target, name))
		} else {
			noError(t, os.WriteFile(name, []byte(text+"\n"), 0o644))
		}
	}

	put("class/misc/rdma_cm/dev", "10:58")
	for i, nic := range nics {
		function := path.Join("devices", nic.root, string(nic.addr))
		hca, verbs := fmt.Sprint("mlx5_", i), fmt.Sprint("uverbs", i)
		put("bus/pci/devices/"+string(nic.addr), "-> ../../../"+function)
		put("class/infiniband/"+hca, "-> ../../"+function+"/infiniband/"+hca)
		put("class/infiniband_verbs/"+verbs, "-> ../../"+function+"/infiniband_verbs/"+verbs)
		for name, text := range map[string]string{
			"uevent": "DRIVER=mlx5_core\nPCI_CLASS=20000\nPCI_ID=15B3:1021", "numa_node": "0", "net/" + nic.name + "/mtu": "1500",
			"infiniband/" + hca + "/device":             "-> ../../../" + string(nic.addr),
			"infiniband/" + hca + "/ports/1/state":      "4: ACTIVE",
			"infiniband/" + hca + "/ports/1/link_layer": nic.linkLayer,
			"infiniband_verbs/" + verbs + "/ibdev":      hca,
		} {
			put(function+"/"+name, text)
		}
	}

	host, err := kernel.Open(dir)
	noError(t, err)
	t.Cleanup(func() { noError(t, host.Close()) })
	return host
}

// sysfsKernel reads PCI functions and RDMA devices from an imitated sysfs, and fakes the rest.
type sysfsKernel struct {
	memory
	real *kernel.Host
}

func (k sysfsKernel) Function(addr pci.Addr) (pci.Function, error) {
	return k.real.Function(addr)
}

func (k sysfsKernel) RDMA(addr pci.Addr) (pci.RDMADevice, error) { return k.real.RDMA(addr) }

func (k sysfsKernel) RDMADevices() ([]pci.RDMAInfo, error) { return k.real.RDMADevices() }

// wiredKernel adds real links to sysfsKernel. A namespace of the test plays the host, and a veth each NIC.
type wiredKernel struct {
	sysfsKernel
	node kernel.Namespace
	nics []gpuNIC
}

// wire creates the NICs' links. Their other ends are in fabric, under the same names.
func wire(t *testing.T, k sysfsKernel, nics []gpuNIC, fabric *kernel.Netns) wiredKernel {
	t.Helper()
	node := newNetns(t)
	for i, nic := range nics {
		noError(t, node.AddVeth(nic.name, fabric, nic.name))
		runIP(t, node, fmt.Sprintf("link set %s down address %s", nic.name, nicMAC(i)))
		runIP(t, fabric, "link set "+nic.name+" up")
	}
	return wiredKernel{sysfsKernel: k, node: kernel.Namespace{Path: node.Path()}, nics: nics}
}

func nicMAC(i int) net.HardwareAddr { return net.HardwareAddr{2, 0, 0, 0, 1, byte(i)} }

func (k wiredKernel) in(ns kernel.Namespace) kernel.Namespace {
	if ns.Path == "" {
		return k.node
	}
	return ns
}

func (k wiredKernel) Links(ns kernel.Namespace) ([]kernel.Link, error) {
	links, err := k.real.Links(k.in(ns))
	for i := range links {
		for j, nic := range k.nics {
			if links[i].MAC.String() == nicMAC(j).String() {
				links[i].PCI = nic.addr
				links[i].Parent = "pci/" + string(nic.addr)
			}
		}
	}
	return links, err
}

func (k wiredKernel) HostLinks() ([]kernel.Link, error) { return k.Links(k.node) }

func (k wiredKernel) NamespaceID(file string) (uint64, error) {
	return k.real.NamespaceID(k.in(kernel.Namespace{Path: file}).Path)
}

func (k wiredKernel) Move(from kernel.Namespace, index int, to kernel.Namespace, name string) (kernel.Link, error) {
	return k.real.Move(k.in(from), index, k.in(to), name)
}

func (k wiredKernel) SetUp(ns kernel.Namespace, index int, up bool) error {
	return k.real.SetUp(k.in(ns), index, up)
}

func (k wiredKernel) Restore(ns kernel.Namespace, index int, want kernel.LinkState) (kernel.Link, error) {
	return k.real.Restore(k.in(ns), index, want)
}

func (k wiredKernel) Configure(ns kernel.Namespace, index int, c kernel.LinkConfig) error {
	return k.real.Configure(k.in(ns), index, c)
}

func (k wiredKernel) Announce(ns kernel.Namespace, name string) error {
	return k.real.Announce(k.in(ns), name)
}

func (k wiredKernel) Tuning(ns kernel.Namespace, index int) (kernel.Tuning, error) {
	return k.real.Tuning(k.in(ns), index)
}

func (k wiredKernel) SetTuning(ns kernel.Namespace, index int, want kernel.Tuning) error {
	return k.real.SetTuning(k.in(ns), index, want)
}

// MoveRDMA does nothing, as in the kernel's shared RDMA mode.
func (wiredKernel) MoveRDMA(string, kernel.Namespace, kernel.Namespace) error { return nil }

func newNetns(t *testing.T) *kernel.Netns {
	t.Helper()
	if os.Geteuid() != 0 {
		t.Skip("creating network namespaces needs root")
	}
	ns, err := kernel.CreateNetns(filepath.Join(t.TempDir(), "netns"))
	noError(t, err)
	t.Cleanup(func() { noError(t, errors.Join(ns.Close(), kernel.RemoveNetns(ns.Path()))) })
	return ns
}

func runIP(t *testing.T, ns *kernel.Netns, command string) string {
	t.Helper()
	out, err := exec.Command("nsenter", append([]string{"--net=" + ns.Path(), "ip"}, strings.Fields(command)...)...).CombinedOutput()
	if err != nil {
		t.Fatalf("ip %s: %v: %s", command, err, out)
	}
	return string(out)
}

func noError(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
