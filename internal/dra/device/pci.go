// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package device

import (
	resourceapi "k8s.io/api/resource/v1"
	"k8s.io/dynamic-resource-allocation/deviceattribute"

	"github.com/weftnet/weft/internal/host/pci"
)

// Topology is where a PCI function sits in its node.
type Topology struct {
	PCIeRoot string `json:",omitempty"`
	NUMANode int    // -1 if unknown
	RDMA     bool   `json:",omitempty"`
}

// TopologyOf returns a function's topology.
func TopologyOf(f pci.Function) Topology {
	return Topology{PCIeRoot: f.PCIeRoot, NUMANode: f.NUMANode, RDMA: f.RDMA != ""}
}

// AddTo adds the attributes that are known.
func (t Topology) AddTo(all Attributes) {
	if t.RDMA {
		all[AttributeRDMA] = resourceapi.DeviceAttribute{BoolValue: new(true)}
	}
	if t.PCIeRoot != "" && len(t.PCIeRoot) <= resourceapi.DeviceAttributeMaxValueLength {
		all[deviceattribute.StandardDeviceAttributePCIeRoot] = resourceapi.DeviceAttribute{StringValue: &t.PCIeRoot}
	}
	if t.NUMANode >= 0 {
		all[deviceattribute.StandardDeviceAttributeNUMANode] = resourceapi.DeviceAttribute{IntValue: new(int64(t.NUMANode))}
	}
}

// RDMAReader is implemented by *kernel.Host.
type RDMAReader interface {
	RDMA(addr pci.Addr) (pci.RDMADevice, error)
}

// CurrentRDMA updates the RDMA device that Inspect saved. The device appears later than a new link, and
// a reset or a move renumbers its nodes. In exclusive mode its name is invisible while it is in a pod.
func CurrentRDMA(k RDMAReader, addr pci.Addr, saved pci.RDMADevice) pci.RDMADevice {
	now, err := k.RDMA(addr)
	switch {
	case err == nil && now.Name != "":
		return now
	case err == nil && len(now.Nodes) > 0:
		saved.Nodes = now.Nodes
	}
	return saved
}
