// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

// Package top renders a live view of the agent on one node.
//
// The data comes from the agent's debug socket.
package top
