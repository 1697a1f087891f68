// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package kernel

import (
	"encoding/binary"
	"fmt"
	"net/netip"
	"slices"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

const (
	// yieldTime exceeds the time for which a migration's source pod outlives the VM's departure.
	yieldTime = time.Minute
	// echoTime is how long a received announcement counts as the link's own, returned by a hairpin port.
	// The MAC cannot show that, because a migration's source and target may share it.
	echoTime = time.Second
)

// Yield makes a link send nothing for a minute after another host has announced one of its present
// addresses. Renaming the link ends that, and another call forgets earlier announcements.
//
//	table netdev weft-yield {
//		set own { type ifname; flags dynamic,timeout; timeout 1s }
//		set gone { type ifname; flags dynamic,timeout; timeout 1m }
//		chain ingress { type filter hook ingress device NAME priority 0; ANNOUNCEMENT iifname NAME iifname != @own update @gone { iifname } }
//		chain egress { type filter hook egress device NAME priority 0; oifname @gone drop; ANNOUNCEMENT oifname NAME update @own { oifname } }
//	}
func (n *Netns) Yield(name string) error { return n.yield(name, yieldTime) }

func (n *Netns) yield(name string, timeout time.Duration) error {
	l, err := n.ethernetLink(name)
	if l == nil {
		return err
	}
	addrs, err := dump(func() ([]netlink.Addr, error) { return n.handle.AddrList(l, unix.AF_UNSPEC) })
	if err != nil {
		return fmt.Errorf("list addresses of %s: %w", name, err)
	}
	const (
		table, own, gone, ingress, egress = "weft-yield", "own", "gone", "ingress", "egress"
		family, hookEgress                = unix.NFPROTO_NETDEV, 1
	)
	chain := func(chain string, hook uint32) []byte {
		return nftMessage(unix.NFT_MSG_NEWCHAIN, family, table, stringAttr(unix.NFTA_CHAIN_NAME, chain), stringAttr(unix.NFTA_CHAIN_TYPE, "filter"),
			nested(unix.NFTA_CHAIN_HOOK, numberAttr(unix.NFTA_HOOK_HOOKNUM, hook), numberAttr(unix.NFTA_HOOK_PRIORITY, 0), stringAttr(unix.NFTA_HOOK_DEV, name)))
	}
	rule := func(chain string, expressions ...[]byte) []byte {
		return nftMessage(unix.NFT_MSG_NEWRULE, family, table, stringAttr(unix.NFTA_RULE_CHAIN, chain), nested(unix.NFTA_RULE_EXPRESSIONS, expressions...))
	}
	update := func(set string) []byte {
		return expression("dynset", stringAttr(unix.NFTA_DYNSET_SET_NAME, set), numberAttr(unix.NFTA_DYNSET_OP, unix.NFT_DYNSET_OP_UPDATE), numberAttr(unix.NFTA_DYNSET_SREG_KEY, unix.NFT_REG_1))
	}
	batch := slices.Concat(nftDeleteTable(family, table), nftMessage(unix.NFT_MSG_NEWTABLE, family, table),
		nameSet(family, table, own, unix.NFT_SET_EVAL, echoTime), nameSet(family, table, gone, unix.NFT_SET_EVAL, timeout),
		chain(ingress, unix.NF_NETDEV_INGRESS), chain(egress, hookEgress), rule(egress, dropNamesIn(gone)))
	named := compare(unix.NFT_CMP_EQ, nameKey(name))
	notOwn := expression("lookup", stringAttr(unix.NFTA_LOOKUP_SET, own), numberAttr(unix.NFTA_LOOKUP_SREG, unix.NFT_REG_1), numberAttr(unix.NFTA_LOOKUP_FLAGS, unix.NFT_LOOKUP_F_INV))
	for _, a := range slices.DeleteFunc(addrs, needsNoAnnouncement) {
		ip, _ := netip.AddrFromSlice(a.IP)
		announcement := matchAnnouncement(ip.Unmap())
		batch = slices.Concat(batch,
			rule(ingress, announcement, loadMeta(unix.NFT_META_IIFNAME), named, notOwn, update(gone)),
			rule(egress, announcement, loadMeta(unix.NFT_META_OIFNAME), named, update(own)))
	}
	if err := n.nftCommit(batch); err != nil {
		return fmt.Errorf("write nftables table %s: %w", table, err)
	}
	return nil
}

// matchAnnouncement matches a gratuitous ARP packet, or a neighbour advertisement to all nodes.
func matchAnnouncement(addr netip.Addr) []byte {
	protocol := func(ethertype uint16) []byte {
		return slices.Concat(loadMeta(unix.NFT_META_PROTOCOL), compare(unix.NFT_CMP_EQ, binary.BigEndian.AppendUint16(nil, ethertype)))
	}
	at := func(offset uint32, value ...byte) []byte {
		return slices.Concat(expression("payload", numberAttr(unix.NFTA_PAYLOAD_DREG, unix.NFT_REG_1), numberAttr(unix.NFTA_PAYLOAD_BASE, unix.NFT_PAYLOAD_NETWORK_HEADER),
			numberAttr(unix.NFTA_PAYLOAD_OFFSET, offset), numberAttr(unix.NFTA_PAYLOAD_LEN, uint32(len(value)))), compare(unix.NFT_CMP_EQ, value))
	}
	if addr.Is4() {
		const sender, target = 14, 24
		return slices.Concat(protocol(unix.ETH_P_ARP), at(sender, addr.AsSlice()...), at(target, addr.AsSlice()...))
	}
	// Routers lower the hop limit, so only a host on the segment can match.
	const nextHeader, destination, icmpType, target = 6, 24, 40, 48
	return slices.Concat(protocol(unix.ETH_P_IPV6), at(nextHeader, unix.IPPROTO_ICMPV6, neighbourHopLimit),
		at(destination, netip.IPv6LinkLocalAllNodes().AsSlice()...), at(icmpType, neighbourAdvertisement), at(target, addr.AsSlice()...))
}
