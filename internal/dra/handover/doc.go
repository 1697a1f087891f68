// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

// Package handover moves a pod's prepared links into its sandbox and back to the host.
//
// It owns <stateDir>/handovers, with one record per sandbox. Both CNI ADD and the NRI hooks call
// Attach; later calls find the work done. Detach, Return and the periodic sweep all return links,
// because any of their triggers can be missed. Verify moves a recreated link back into its running pod.
//
// Attach moves all of a pod's links or none. Links are found by identity in the recorded namespace
// (path and inode) or on the host, so a late call for one sandbox cannot affect another. A link that
// cannot be returned keeps its record and does not block the others. The package shares no lock with
// Prepare, makes no API requests and keeps no namespace open.
//
// # Crashes
//
// The intent, with each link's original state, is synced before the first move. If the final phase is
// missing, the next call or Recover rolls back; that is harmless for a link that never moved. A
// corrupt record is quarantined and replaced with its readable part. If nothing is readable, the next
// Attach records what it finds in the sandbox.
package handover
