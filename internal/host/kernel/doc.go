// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

// Package kernel reads and changes network namespaces, links, addresses and routes through netlink. It
// reaches devices through package pci, and a namespace's tables through package nftables.
//
// A namespace is entered only on a locked thread and only to open sockets or files, so callers never
// run in a foreign namespace. Interrupted dumps are repeated, and changes are read back. A PCI
// function's link is found by address, never by a remembered name. A failed move leaves the link as it
// was.
package kernel
