// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

// Package claim implements the kubelet's DRA calls: it prepares a claim's devices before the pod
// starts and releases them after it ends. Device specifics belong to the managers and link moves to
// package handover.
//
// The package owns <stateDir>/devices (one record per claim), the allocation rows and the driver's
// entries in status.devices. The record's lock serializes operations on a claim. A device is reserved
// in memory from validation until its row exists, so two claims never get the same device. Only the
// requests for ipamNetwork reach the API server under the record's lock.
// A prepared claim keeps its configuration.
//
// # Prepare
//
// The steps, and what the next start does after a crash that follows each:
//
//	validate, Inspect all devices   nothing
//	write the intent                removes the record
//	lease and record addresses      removes the record, which releases the leases
//	Setup each device               rolls back in reverse order
//	mark the record done            rebuilds the rows
//	insert the rows                 rebuilds the rows, writes the status
//	write the claim status          rebuilds the rows
//
// Rows come before the status because they hold the devices during the API request. The status is only
// a copy of the record, so a failed write does not fail Prepare: it emits an event and is retried in
// the background.
//
// # Unprepare
//
// Unprepare blocks further hand-overs, moves the links to the host, frees the devices in reverse order
// and removes rows and record. A device that cannot be freed keeps both and is retried. A full disk
// does not prevent release, but a device whose release cannot be recorded stays reserved until the
// record is removed. The API server drops the status entry on deallocation.
//
// After releaseGrace, Unprepare succeeds regardless and the remaining devices are withheld.
//
// A shared claim is prepared for one pod at a time; see [Claims.PassOn].
//
// # Health
//
// Run checks the prepared devices, has package handover return recreated links to their pods, and
// reports faults in the claim's Ready condition, in events and to the kubelet. Health is never stored.
//
// # Recovery
//
// Recover reads the records and repeats the setup of those from an earlier boot. It then adopts claims
// that have a status entry but no record, as another driver leaves them, and releases orphans.
package claim
