// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

// Package publish turns the inventory, allocations and pool configuration into ResourceSlices.
//
// Build is pure and its output passes API validation: an invalid device or pool is omitted and
// reported. Every pool with a filter gets at least one slice. Publisher sends the result when it
// changes, and not before the tables are initialized, which would withdraw devices that are merely
// undiscovered.
//
// Slices name a pool <node>/<pool>. Attributes, logs and reports use the configured name.
package publish
