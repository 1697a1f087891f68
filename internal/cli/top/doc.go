// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

// Package top renders a live view of the agent on one node.
package top
