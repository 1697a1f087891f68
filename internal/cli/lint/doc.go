// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

// Package lint checks manifests and explains attachment plans.
//
// It runs the planner and the validators, adds the checks that compare objects or need their YAML, and
// gives each finding its file position.
// Inputs that exist only on a node are reported as unchecked, not as errors.
// Output is deterministic, and lists in JSON output are never null.
package lint
