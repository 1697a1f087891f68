// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package ptrace

// older returns the legacy system calls, of which arm64 has none.
func older() map[uint64]call { return nil }
