// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package facts

// SandboxedRuntimes returns patterns for the usual names of the RuntimeClasses of Kata Containers and gVisor. They take
// packets from the pod's link before its nftables see them.
func SandboxedRuntimes() []string { return []string{"*kata*", "*gvisor*", "*runsc*"} }
