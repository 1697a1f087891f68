// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

// Package reboot runs weft-cni and the real CNI plugins through restarts of a node. Each boot is a set of new
// namespaces with its own boot ID, links and /run.
package reboot
