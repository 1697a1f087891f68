// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package statedir

// Files in stateDir.
const (
	JournalID = "journal-id"             // see journal.ID
	TakenOver = "whereabouts-taken-over" // exists while Weft serves ipam.type whereabouts
)
