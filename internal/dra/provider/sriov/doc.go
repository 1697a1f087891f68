// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

// Package sriov manages SR-IOV virtual functions: it discovers and creates them, configures them for
// claims and restores them afterwards.
//
// VFs and PFs are identified by PCI address through sysfs, never by a remembered link name. A failing
// PF does not affect the others.
//
// Before creating VFs, the manager records the count in <stateDir>/pfs. It destroys only VFs that it
// created, and only while all are unused. No lock is held during kernel calls; instead a PF that is
// being resized rejects new claims.
package sriov
