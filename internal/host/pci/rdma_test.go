// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package pci_test

import (
	"maps"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/stretchr/testify/assert"

	"github.com/weftnet/weft/internal/host/pci"
)

// The files follow Documentation/ABI/stable/sysfs-class-infiniband of Linux.
func TestRDMADevices(t *testing.T) {
	const hca, soft = "devices/pci0000:00/0000:00:02.0/infiniband/mlx4_0/", "devices/virtual/infiniband/rxe0/"
	got, err := tree(t, map[string]string{
		"class/infiniband/mlx4_0":  "-> ../../" + hca,
		hca + "device":             "-> ../../../0000:00:02.0",
		hca + "ports/1/state":      "1: DOWN\n",
		hca + "ports/1/link_layer": "Ethernet\n",
		hca + "ports/2/state":      "4: ACTIVE\n",
		hca + "ports/2/link_layer": "InfiniBand\n",

		"class/infiniband/rxe0":            "-> ../../" + soft,
		soft + "ports/1/state":             "2: INIT\n",
		soft + "ports/1/link_layer":        "Ethernet\n",
		soft + "ports/1/gid_attrs/ndevs/0": "eth1\n",
		"class/net/eth1/device":            "-> ../../../0000:00:03.0",

		"class/infiniband/vanished": "-> ../../devices/vanished",

		"class/infiniband_verbs/abi_version":   "6\n",
		"class/infiniband_verbs/uverbs0/ibdev": "rxe0\n",
		"class/infiniband_verbs/uverbs1/ibdev": "mlx4_0\n",
		"class/misc/rdma_cm/dev":               "10:58\n",
	}).RDMADevices()
	must(t, err)
	want := []pci.RDMAInfo{
		{Name: "mlx4_0", PCI: "0000:00:02.0", LinkLayer: "InfiniBand", PortState: "ACTIVE", Verbs: "uverbs1", CM: true},
		{Name: "rxe0", PCI: "0000:00:03.0", Software: true, Netdev: "eth1", LinkLayer: "Ethernet", PortState: "INIT", Verbs: "uverbs0", CM: true},
	}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("devices (-want +got):\n%s", diff)
	}
	if got, err := tree(t, nil).RDMADevices(); len(got) > 0 || err != nil {
		t.Errorf("without RDMA: got %v and %v, want nothing", got, err)
	}
}

func TestRDMAFunctionOfAnotherClassHasTopology(t *testing.T) {
	const addr = "0000:03:00.0"
	for _, class := range []string{"0x0c0600", "0x00ff00"} {
		files := nicFiles()
		files[root+addr+"/class"] = class + "\n"
		files[root+addr+"/infiniband/erdma_0/x"] = ""
		f, err := tree(t, files).Function(addr)
		must(t, err)
		assert.Equal(t, "erdma_0", f.RDMA, "class %s", class)
		assert.Equal(t, "pci0000:00", f.PCIeRoot, "class %s", class)
		assert.Equal(t, 1, f.NUMANode, "class %s", class)
		assert.Equal(t, "mlx5_core", f.Driver, "class %s", class)
	}
}

func TestRDMANodes(t *testing.T) {
	files := nicFiles()
	for _, name := range []string{"infiniband/mlx5_2", "infiniband_verbs/uverbs2", "infiniband_mad/umad2", "infiniband_mad/issm2"} {
		files[root+"0000:03:00.2/"+name+"/x"] = ""
	}
	files["class/misc/rdma_cm/dev"] = ""
	inPod := maps.Clone(files)
	delete(inPod, root+"0000:03:00.2/infiniband/mlx5_2/x")
	if got, err := tree(t, inPod).RDMA("0000:03:00.2"); err != nil || got.Name != "" || len(got.Nodes) != 3 {
		t.Errorf("got %+v, %v; want three nodes of a device that is in a pod", got, err)
	}
	m := tree(t, files)
	for addr, want := range map[pci.Addr]pci.RDMADevice{
		"0000:03:00.2": {Name: "mlx5_2", Nodes: []string{"/dev/infiniband/uverbs2", "/dev/infiniband/umad2", "/dev/infiniband/rdma_cm"}},
		"0000:03:00.3": {},
	} {
		got, err := m.RDMA(addr)
		must(t, err)
		f, err := m.Function(addr)
		must(t, err)
		if diff := cmp.Diff(want, got); diff != "" || f.RDMA != want.Name {
			t.Errorf("%s has RDMA device %q (-want +got):\n%s", addr, f.RDMA, diff)
		}
	}
}
