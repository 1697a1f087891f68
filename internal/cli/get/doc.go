// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

// Package get lists networks, pods, devices, claims and VMs, using either the
// API server or a node's agent. Lists in JSON output are never null.
//
// Scripts read the JSON keys, so renaming or removing one needs an upgrade step.
package get
