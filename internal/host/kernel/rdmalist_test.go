// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package kernel_test

import (
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/weftnet/weft/internal/host/kernel"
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
	want := []kernel.RDMAInfo{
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
		if f.RDMA != "erdma_0" || f.PCIeRoot != "pci0000:00" || f.NUMANode != 1 || f.Driver != "mlx5_core" {
			t.Errorf("class %s: got %+v, want its RDMA device, topology and driver", class, f)
		}
	}
}
