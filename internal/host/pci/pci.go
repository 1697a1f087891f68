// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

// Package pci reads and changes PCI network functions and RDMA devices through sysfs.
//
// It caches nothing, because drivers are rebound and VFs are created while the agent runs. Settings that need
// netlink, such as a VF's MAC, are in package kernel.
package pci

import (
	"fmt"
	"os"
)

// Bus accesses the host's devices. It is safe for concurrent use.
type Bus struct{ sysfs *os.Root }

// Open returns a Bus that uses the sysfs mounted at sysfsRoot.
func Open(sysfsRoot string) (*Bus, error) {
	root, err := os.OpenRoot(sysfsRoot)
	if err != nil {
		return nil, fmt.Errorf("open sysfs: %w", err)
	}
	return &Bus{sysfs: root}, nil
}

// Close closes sysfs.
func (b *Bus) Close() error { return b.sysfs.Close() }

// MACWasSet reports whether a program has set the MAC address of a host link since it was created.
func (b *Bus) MACWasSet(name string) bool {
	const netAddrSet = "3\n"
	kind, err := b.sysfs.ReadFile("class/net/" + name + "/addr_assign_type")
	return err == nil && string(kind) == netAddrSet
}

func wrap(what string, err error) error {
	if err != nil {
		return fmt.Errorf("%s: %w", what, err)
	}
	return nil
}
