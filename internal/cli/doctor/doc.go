// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

// Package doctor checks nodes and clusters and suggests a remedy for each problem.
//
// All checks are read-only. A check that cannot run, for example for lack of
// permission, is reported as skipped rather than failed.
package doctor
