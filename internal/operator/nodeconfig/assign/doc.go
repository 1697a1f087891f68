// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

// Package assign decides which cluster config governs each node. It does no I/O.
//
// Older configs have priority, and names break ties. A config that selects a node governed by an
// earlier one is conflicting and governs no node at all, so later configs may take its nodes. The
// nodes it governed before are frozen: their node config stays unchanged until another config takes
// them or they are deselected.
//
// A config with an invalid selector counts as selecting the nodes it governed. One with an invalid
// spec keeps the nodes it selects. Neither changes any node config.
//
// Results do not depend on the order of updates, and a node update costs time proportional to the
// number of configs, not nodes. A Table is not safe for concurrent use.
package assign
