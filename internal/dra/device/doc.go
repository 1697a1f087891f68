// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

// Package device defines the network driver's Device and Manager interfaces and the Allocation row.
//
// The inventory and the allocations have separate lifetimes, so a Device holds no allocation state. To
// support a new kind of device, implement Manager in a new package and register it in
// internal/agent/netdriver.
package device
