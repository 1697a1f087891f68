// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package publish

import (
	"fmt"

	"github.com/weftnet/weft/internal/dra/device"
	"github.com/weftnet/weft/internal/host/pci"
)

// overlaps returns why devices yield their PCI function to another manager's device. A prepared device keeps
// its function. Otherwise the device with the link wins, because its pod gets the RDMA device too. Waiting
// for a Prepare would not do: the scheduler could allocate both at once.
func overlaps(pools map[string][]device.Device, allocations []device.Allocation) map[string]string {
	owners := map[pci.Addr]device.Device{}
	for _, devices := range pools {
		for _, d := range devices {
			if f := device.FunctionOf(d); owners[f] == nil || d.Manager() != device.RDMA {
				owners[f] = d
			}
		}
	}
	for _, a := range allocations {
		owners[device.FunctionOf(a.PreparedDevice)] = a.PreparedDevice
	}
	why := map[string]string{}
	for _, devices := range pools {
		for _, d := range devices {
			if f := device.FunctionOf(d); f != "" && owners[f].Manager() != d.Manager() {
				why[d.Name()] = fmt.Sprintf("not advertised: pods get its PCI function as device %s of the manager %s", owners[f].Name(), owners[f].Manager())
			}
		}
	}
	return why
}
