// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

// Package nftables writes Weft's tables in a pod: those of network policies, of replies on the primary network,
// and of migrating VMs. It encodes the netlink requests itself, so that nodes need no nft(8).
//
// The files in testdata show today's rulesets as nft(8) lists them. The tests that send packets are in package
// kernel, which provides the namespaces and links.
package nftables

import "golang.org/x/sys/unix"

// Tables is the ruleset of one network namespace.
type Tables struct {
	enter     func(f func() error) error
	arpFamily uint8
}

// In returns the tables of the namespace in which enter runs its argument.
func In(enter func(f func() error) error) Tables {
	return Tables{enter: enter, arpFamily: unix.NFPROTO_ARP}
}
