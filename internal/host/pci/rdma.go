// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package pci

import (
	"cmp"
	"errors"
	"io/fs"
	"path"
	"strings"
)

// PortActive is the state of an RDMA port that can carry traffic.
const PortActive = "ACTIVE"

// RDMAInfo is an RDMA device as sysfs shows it.
type RDMAInfo struct {
	Name string
	// PCI is its function or, if Software is set, that of its link. It may be empty.
	PCI      Addr
	Software bool   // it has no PCI function of its own, as with soft-RoCE
	Netdev   string // the link of a RoCE or iWARP device
	// LinkLayer and PortState describe the first active port, or else the first port.
	LinkLayer, PortState string
	Verbs                string // its node below /dev/infiniband; empty without the module ib_uverbs
	CM                   bool   // the node rdma_cm exists
}

// RDMADevices lists the host's RDMA devices by name. It omits an attribute that cannot be read, as happens
// while a device resets.
func (b *Bus) RDMADevices() ([]RDMAInfo, error) {
	const devices, nodes = "class/infiniband", "class/infiniband_verbs"
	names, err := b.list(devices)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	} else if err != nil {
		return nil, wrap("list RDMA devices", err)
	}

	verbs := map[string]string{}
	entries, _ := b.list(nodes) // Verbs stays empty
	for _, node := range entries {
		verbs[b.text(nodes, node, "ibdev")] = node
	}
	_, noCM := b.sysfs.Lstat("class/misc/rdma_cm")

	var all []RDMAInfo
	for _, name := range names {
		dir := path.Join(devices, name)
		d := RDMAInfo{Name: name, PCI: b.parentFunction(dir), Verbs: verbs[name], CM: noCM == nil}
		ports, err := b.list(path.Join(dir, "ports"))
		if err != nil {
			continue // it is being added or removed
		}
		for i, port := range ports {
			_, state, _ := strings.Cut(b.text(dir, "ports", port, "state"), ": ") // "4: ACTIVE"
			if i == 0 || (state == PortActive && d.PortState != PortActive) {
				d.PortState = state
				d.LinkLayer = b.text(dir, "ports", port, "link_layer")
				d.Netdev = cmp.Or(b.text(dir, "parent"), b.text(dir, "ports", port, "gid_attrs/ndevs/0"))
			}
		}

		d.Software = d.PCI == ""
		if d.Software && d.Netdev != "" {
			d.PCI = b.parentFunction(path.Join("class/net", d.Netdev))
		}
		all = append(all, d)
	}
	return all, nil
}

// text returns an attribute, or "" if it is unreadable.
func (b *Bus) text(parts ...string) string {
	data, _ := b.sysfs.ReadFile(path.Join(parts...))
	return strings.TrimSpace(string(data))
}

// parentFunction returns the PCI function that a device of a class belongs to, or "".
func (b *Bus) parentFunction(dir string) Addr {
	target, _ := b.sysfs.Readlink(path.Join(dir, "device")) // a virtual device has none
	if addr, err := ParseAddr(path.Base(target)); err == nil {
		return addr
	}
	return ""
}

// RDMADevice is a PCI function's RDMA device. The zero value means that it has none.
type RDMADevice struct {
	Name  string   `json:"name"`
	Nodes []string `json:"nodes,omitempty"` // paths below /dev/infiniband
}

// RDMA returns a function's RDMA device. While that is in another namespace, only its nodes are visible.
func (b *Bus) RDMA(addr Addr) (dev RDMADevice, err error) {
	err = b.withFunction(addr, func(r *reader) error {
		dev.Name = cmp.Or(r.entries("infiniband")...)
		names := append(r.entries("infiniband_verbs"), r.entries("infiniband_mad")...)
		if _, err := b.sysfs.Lstat("class/misc/rdma_cm"); err == nil && (dev.Name != "" || len(names) > 0) {
			names = append(names, "rdma_cm")
		}
		for _, name := range names {
			if !strings.HasPrefix(name, "issm") { // only for subnet managers
				dev.Nodes = append(dev.Nodes, "/dev/infiniband/"+name)
			}
		}
		return errors.Join(r.errs...)
	})
	return dev, wrap("read the RDMA device of "+string(addr), err)
}
