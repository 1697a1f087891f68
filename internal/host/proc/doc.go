// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

// Package proc adds process groups and bounded stderr forwarding to os/exec, and reads /proc.
//
// A child leads its own process group and inherits only the descriptors passed to it. The group is
// killed only before its leader is reaped, so its ID cannot have been reused. exec.Cmd.Cancel does not
// guarantee that.
package proc
