// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package kernel

// Commit applies nftables requests as one transaction.
func Commit(n *Netns, messages []byte) error { return n.nftCommit(messages) }
