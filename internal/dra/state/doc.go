// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

// Package state holds the network driver's two in-memory StateDB tables: the device inventory and the
// allocations. The journal is their durable source.
//
// Each manager writes its own inventory rows through OnDevices, and package claim writes allocations.
// An inventory row is the discovered device merged with its prepared snapshot, whichever changed last.
// Rows are immutable, replaced only when they differ, and returned in key order. Changed fires after a
// change is readable.
//
// Nothing tracks deletions, so StateDB's background worker is never started.
package state
