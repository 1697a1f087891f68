// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package kernel

import (
	"cmp"
	"errors"
	"io/fs"
	"path"
	"strings"

	"github.com/vishvananda/netlink"
)

// PortActive is the state of an RDMA port that can carry traffic.
const PortActive = "ACTIVE"

// RDMAInfo is an RDMA device as sysfs shows it.
type RDMAInfo struct {
	Name string
	// PCI is its function or, if Software is set, that of its link. It may be empty.
	PCI      PCIAddr
	Software bool   // it has no PCI function of its own, as with soft-RoCE
	Netdev   string // the link of a RoCE or iWARP device
	// LinkLayer and PortState describe the first active port, or else the first port.
	LinkLayer, PortState string
	Verbs                string // its node below /dev/infiniband; empty without the module ib_uverbs
	CM                   bool   // the node rdma_cm exists
}

// RDMADevices lists the host's RDMA devices by name. It omits an attribute that cannot be read, as happens
// while a device resets.
func (h *Host) RDMADevices() ([]RDMAInfo, error) {
	const devices, nodes = "class/infiniband", "class/infiniband_verbs"
	names, err := h.list(devices)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	} else if err != nil {
		return nil, wrap("list RDMA devices", err)
	}
	verbs := map[string]string{}
	entries, _ := h.list(nodes) //nolint:errcheck // Verbs stays empty
	for _, node := range entries {
		verbs[h.text(nodes, node, "ibdev")] = node
	}
	_, noCM := h.sysfs.Lstat("class/misc/rdma_cm")
	var all []RDMAInfo
	for _, name := range names {
		dir := path.Join(devices, name)
		d := RDMAInfo{Name: name, PCI: h.parentFunction(dir), Verbs: verbs[name], CM: noCM == nil}
		ports, err := h.list(path.Join(dir, "ports"))
		if err != nil {
			continue // it is being added or removed
		}
		for i, port := range ports {
			_, state, _ := strings.Cut(h.text(dir, "ports", port, "state"), ": ") // "4: ACTIVE"
			if i == 0 || state == PortActive && d.PortState != PortActive {
				d.PortState, d.LinkLayer = state, h.text(dir, "ports", port, "link_layer")
				d.Netdev = cmp.Or(h.text(dir, "parent"), h.text(dir, "ports", port, "gid_attrs/ndevs/0"))
			}
		}
		if d.Software = d.PCI == ""; d.Software && d.Netdev != "" {
			d.PCI = h.parentFunction(path.Join("class/net", d.Netdev))
		}
		all = append(all, d)
	}
	return all, nil
}

// text returns an attribute, or "" if it is unreadable.
func (h *Host) text(parts ...string) string {
	data, _ := h.sysfs.ReadFile(path.Join(parts...)) //nolint:errcheck // see above
	return strings.TrimSpace(string(data))
}

// parentFunction returns the PCI function that a device of a class belongs to, or "".
func (h *Host) parentFunction(dir string) PCIAddr {
	target, _ := h.sysfs.Readlink(path.Join(dir, "device")) //nolint:errcheck // a virtual device has none
	if addr, err := ParsePCIAddr(path.Base(target)); err == nil {
		return addr
	}
	return ""
}

// RDMAExclusive reports whether each RDMA device is visible in only one network namespace. A kernel that
// cannot be asked has no such mode.
func (h *Host) RDMAExclusive() bool {
	mode, err := netlink.RdmaSystemGetNetnsMode()
	return err == nil && mode == "exclusive"
}
