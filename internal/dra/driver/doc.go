// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

// Package driver runs the network driver on a node: startup order, the active configuration and its
// status conditions.
//
// The driver registers with the kubelet and publishes devices only after prepared claims are recovered
// and every manager has reported its inventory.
//
// An invalid configuration never replaces the last valid one, which is saved in
// <stateDir>/networkdriver.json for restarts. Configuration changes do not affect allocations. Without
// a configuration nothing is published, but claims can still be unprepared. API server and kubelet
// failures never stop Run; slices that fail to appear are reported in the status.
package driver
