// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

// Package repo holds the tests for the whole repository: import rules, linked dependencies, generated
// files and documentation.
//
// It has no code to import.
package repo
