// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package kernel

import (
	"cmp"
	"errors"
	"io/fs"

	"github.com/vishvananda/netlink"
)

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

// RDMAExclusive reports whether each RDMA device is visible in only one network namespace. A kernel that
// cannot be asked has no such mode.
func (h *Host) RDMAExclusive() bool {
	mode, err := netlink.RdmaSystemGetNetnsMode()
	return err == nil && mode == "exclusive"
}
