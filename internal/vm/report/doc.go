// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

// Package report watches the VirtualMachineInstances of one node, merges each VM's interfaces and
// writes the result as the Mode requires. deploy/vmi has the RBAC rules for each mode.
//
// Nothing is written unless it changed, and every write is conditional on the value that was read.
// Writes are rate-limited per VM. A VM that hangs or fails delays no other, and a missing CRD or
// unavailable API server does not affect the rest of the agent. Data read from one launcher pod is
// never used for the next, except for the observed addresses in a report.
package report
