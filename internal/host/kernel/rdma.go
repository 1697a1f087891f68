// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package kernel

import (
	"cmp"
	"errors"
	"io/fs"
	"strings"

	"github.com/vishvananda/netlink"
)

// RDMADevice is a PCI function's RDMA device. The zero value means that it has none.
type RDMADevice struct {
	Name  string   `json:"name"`
	Nodes []string `json:"nodes,omitempty"` // paths below /dev/infiniband
}

// RDMA returns a function's RDMA device. While that is in another namespace, only its nodes are visible.
func (h *Host) RDMA(addr PCIAddr) (dev RDMADevice, err error) {
	err = h.withFunction(addr, func(r *reader) error {
		dev.Name = cmp.Or(r.entries("infiniband")...)
		names := append(r.entries("infiniband_verbs"), r.entries("infiniband_mad")...)
		if _, err := h.sysfs.Lstat("class/misc/rdma_cm"); err == nil && (dev.Name != "" || len(names) > 0) {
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

// MoveRDMA moves an RDMA device unless the target already sees it, as every namespace does
// in shared mode. It returns fs.ErrNotExist if a namespace or the device is missing.
func (h *Host) MoveRDMA(name string, from, to Namespace) error {
	return wrap("move RDMA device "+name, inside(to, func(target *Netns) error {
		if err := target.withRDMA(name, func(*netlink.RdmaLink) error { return nil }); !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		return inside(from, func(source *Netns) error {
			return source.withRDMA(name, func(dev *netlink.RdmaLink) error {
				return netlink.RdmaLinkSetNsFd(dev, uint32(target.file.Fd()))
			})
		})
	}))
}

// withRDMA calls f inside the namespace with the named device.
func (n *Netns) withRDMA(name string, f func(*netlink.RdmaLink) error) error {
	return n.do(func() error {
		all, err := dump(netlink.RdmaLinkList)
		for _, dev := range all {
			if dev.Attrs.Name == name {
				return f(dev)
			}
		}
		return cmp.Or(err, fs.ErrNotExist)
	})
}
