// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package kernel

import (
	"fmt"
	"io/fs"
	"slices"
	"time"

	"github.com/vishvananda/netlink"

	"github.com/weftnet/weft/internal/host/pci"
)

// With gives tests raw access to a namespace.
func With(ns Namespace, f func(*Netns, *netlink.Handle) error) error {
	return inside(ns, func(n *Netns) error { return f(n, n.handle) })
}

// YieldFor is Yield with another timeout.
func YieldFor(n *Netns, name string, timeout time.Duration) error { return n.yield(name, timeout) }

// MoveUnchecked skips Move's name check, to simulate losing the race.
func MoveUnchecked(from Namespace, index int, to Namespace, name string) (Link, error) {
	var moved Link
	err := change(from, index, func(source *Netns, l netlink.Link) error {
		return inside(to, func(target *Netns) (err error) {
			moved, err = source.moveUnchecked(l, target, name)
			return err
		})
	})
	return moved, err
}

// Parsers, exported for fuzzing.
var (
	OfDevices = isDeviceEvent
	ParseVFs  = parseVFs
)

// SysfsOf opens a sysfs that a test made.
func SysfsOf(dir string) (*Host, error) {
	m, err := Open(dir)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", fs.ErrInvalid, err)
	}
	return m, nil
}

// SocketIn opens a socket inside a namespace.
func SocketIn(ns Namespace, open func() (int, error)) (fd int, err error) {
	err = inside(ns, func(n *Netns) error {
		return n.do(func() (err error) {
			fd, err = open()
			return err
		})
	})
	return fd, err
}

// VFAnswers returns the number of VFs in the answer that finds a PF's link, and the size of the
// answer that lists their settings.
func (h *Host) VFAnswers(pf pci.Addr) (inLookup, size int, err error) {
	err = h.uplink(pf, func(n *Netns, l netlink.Link) error {
		answers, err := n.requestVFs(l)
		inLookup, size = len(l.Attrs().Vfs), len(slices.Concat(answers...))
		return err
	})
	return inLookup, size, err
}

// Within runs f inside a namespace.
func Within(n *Netns, f func() error) error { return n.do(f) }
