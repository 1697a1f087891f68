// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package nftables

import "golang.org/x/sys/unix"

// WithoutARP makes the kernel refuse ARP tables, by giving them a family that no kernel has.
func (t Tables) WithoutARP() Tables {
	t.arpFamily = unix.NFPROTO_DECNET
	return t
}
