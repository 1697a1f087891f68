// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

// Package analyze lints manifests and explains attachment plans.
//
// It runs the same planner as a node and adds file positions to the results.
// Inputs that exist only on a node are reported as unchecked, not as errors.
// Output is deterministic, and lists in JSON output are never null.
package analyze
