// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package nftables

import (
	"fmt"
	"net/netip"
	"slices"
	"time"

	"golang.org/x/sys/unix"
)

// echoTime is how long a received announcement counts as the link's own, returned by a hairpin port.
// The MAC cannot show that, because a migration's source and target may share it.
const echoTime = time.Second

// YieldAddresses makes a link send nothing for timeout after another host has announced one of addrs.
// Renaming the link ends that, and another call forgets earlier announcements.
//
//	table netdev weft-yield {
//		set own { type ifname; flags dynamic,timeout; timeout 1s }
//		set gone { type ifname; flags dynamic,timeout; timeout 1m }
//		chain ingress { type filter hook ingress device NAME priority 0; ANNOUNCEMENT iifname NAME iifname != @own update @gone { iifname } }
//		chain egress { type filter hook egress device NAME priority 0; oifname @gone drop; ANNOUNCEMENT oifname NAME update @own { oifname } }
//	}
func (t Tables) YieldAddresses(name string, addrs []netip.Addr, timeout time.Duration) error {
	const (
		table      = "weft-yield"
		family     = unix.NFPROTO_NETDEV
		hookEgress = 1 // NF_NETDEV_EGRESS

		own, gone       = "own", "gone"
		ingress, egress = "ingress", "egress"
	)
	chain := func(chain string, hook uint32) []byte {
		return message(unix.NFT_MSG_NEWCHAIN, family, table, stringAttr(unix.NFTA_CHAIN_NAME, chain), stringAttr(unix.NFTA_CHAIN_TYPE, "filter"),
			nested(unix.NFTA_CHAIN_HOOK,
				numberAttr(unix.NFTA_HOOK_HOOKNUM, hook), numberAttr(unix.NFTA_HOOK_PRIORITY, 0), stringAttr(unix.NFTA_HOOK_DEV, name)))
	}
	rule := func(chain string, expressions ...[]byte) []byte {
		return appendRule(family, table, chain, expressions...)
	}
	update := func(set string) []byte {
		return expression("dynset", stringAttr(unix.NFTA_DYNSET_SET_NAME, set),
			numberAttr(unix.NFTA_DYNSET_OP, unix.NFT_DYNSET_OP_UPDATE), numberAttr(unix.NFTA_DYNSET_SREG_KEY, unix.NFT_REG_1))
	}
	batch := slices.Concat(deleteTable(family, table), message(unix.NFT_MSG_NEWTABLE, family, table),
		nameSet(family, table, own, unix.NFT_SET_EVAL, echoTime), nameSet(family, table, gone, unix.NFT_SET_EVAL, timeout),
		chain(ingress, unix.NF_NETDEV_INGRESS), chain(egress, hookEgress), rule(egress, dropNamesIn(gone)))
	named := compare(unix.NFT_CMP_EQ, nameKey(name))
	notOwn := expression("lookup", stringAttr(unix.NFTA_LOOKUP_SET, own),
		numberAttr(unix.NFTA_LOOKUP_SREG, unix.NFT_REG_1), numberAttr(unix.NFTA_LOOKUP_FLAGS, unix.NFT_LOOKUP_F_INV))
	for _, addr := range addrs {
		announcement := matchAnnouncement(addr)
		batch = slices.Concat(batch,
			rule(ingress, announcement, loadMeta(unix.NFT_META_IIFNAME), named, notOwn, update(gone)),
			rule(egress, announcement, loadMeta(unix.NFT_META_OIFNAME), named, update(own)))
	}
	if err := t.commit(batch); err != nil {
		return fmt.Errorf("write nftables table %s: %w", table, err)
	}
	return nil
}

// matchAnnouncement matches a gratuitous ARP packet, or a neighbour advertisement to all nodes.
func matchAnnouncement(addr netip.Addr) []byte {
	at := func(offset uint32, value ...byte) []byte {
		return equals(loadPayload(unix.NFT_PAYLOAD_NETWORK_HEADER, offset, uint32(len(value))), value...)
	}
	if addr.Is4() {
		const sender, target = 14, 24
		return slices.Concat(isEtherType(unix.ETH_P_ARP), at(sender, addr.AsSlice()...), at(target, addr.AsSlice()...))
	}
	const (
		neighbourAdvertisement = 136
		neighbourHopLimit      = 255 // routers lower it, so only a host on the segment can match
	)
	const nextHeader, destination, icmpType, target = 6, 24, 40, 48
	return slices.Concat(isEtherType(unix.ETH_P_IPV6), at(nextHeader, unix.IPPROTO_ICMPV6, neighbourHopLimit),
		at(destination, netip.IPv6LinkLocalAllNodes().AsSlice()...), at(icmpType, neighbourAdvertisement), at(target, addr.AsSlice()...))
}
