// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package kernel

import (
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// MaxSilence is when the kernel ends a silence that nobody renews. It does not limit a migration, for which
// KubeVirt allows 150 seconds per GiB: AwaitArrival renews the silence for as long as that takes.
const MaxSilence = 30 * time.Minute

const silenceTablePrefix = "weft-silent-"

// SetSilent starts or ends a silence, in which the namespace's own stack sends no IP or ARP packet
// through the link with this name. The link need not exist yet. Frames from a bridge or a macvtap pass.
// For the families arp and inet, it is one nftables transaction like this:
//
//	table FAMILY weft-silent-NAME {
//		set links { type ifname; timeout 30m; elements = { NAME } }
//		chain output { type filter hook output priority 0; oifname @links drop }
//	}
func (n *Netns) SetSilent(name string, silent bool) error {
	return n.setSilent(name, silent, MaxSilence)
}

func (n *Netns) setSilent(name string, silent bool, timeout time.Duration) error {
	const hookARPOut = 1 // NF_ARP_OUT
	table := silenceTablePrefix + name
	var batch []byte
	for family, hook := range map[uint8]uint32{unix.NFPROTO_ARP: hookARPOut, unix.NFPROTO_INET: unix.NF_INET_LOCAL_OUT} {
		batch = append(batch, nftDeleteTable(family, table)...)
		if silent {
			batch = append(batch, silenceTable(family, hook, table, name, timeout)...)
		}
	}
	if err := n.nftCommit(batch); err != nil {
		return fmt.Errorf("write nftables table %s: %w", table, err)
	}
	return nil
}

// Silenced reports whether SetSilent has started a silence for the link and not ended it. It may have expired.
func (h *Host) Silenced(ns Namespace, name string) (silenced bool, err error) {
	err = inside(ns, func(n *Netns) error {
		s, err := n.nftSocket()
		if err != nil {
			return err
		}
		defer s.close()
		tables, err := s.list(unix.NFT_MSG_GETTABLE, unix.NFPROTO_INET)
		silenced = slices.ContainsFunc(tables, func(o nftObject) bool { return o.table() == silenceTablePrefix+name })
		return err
	})
	return silenced, wrap("list nftables tables", err)
}

func silenceTable(family uint8, hook uint32, table, link string, timeout time.Duration) []byte {
	const set = "links"
	return slices.Concat(
		nftMessage(unix.NFT_MSG_NEWTABLE, family, table),
		nameSet(family, table, set, 0, timeout),
		nftMessage(unix.NFT_MSG_NEWSETELEM, family, table, stringAttr(unix.NFTA_SET_ELEM_LIST_SET, set),
			nested(unix.NFTA_SET_ELEM_LIST_ELEMENTS, nested(unix.NFTA_LIST_ELEM, nested(unix.NFTA_SET_ELEM_KEY, bytesAttr(unix.NFTA_DATA_VALUE, nameKey(link)))))),
		nftChain{family: family, table: table, name: "output", kind: "filter", hook: hook}.withRule(dropNamesIn(set)),
	)
}

// nameSet creates a set of link names that expire.
func nameSet(family uint8, table, set string, flags uint32, timeout time.Duration) []byte {
	const typeIfName = 41                                                                                                       // for nft(8), which shows the elements
	return nftMessage(unix.NFT_MSG_NEWSET, family, table, stringAttr(unix.NFTA_SET_NAME, set), numberAttr(unix.NFTA_SET_ID, 0), // rules use the name
		numberAttr(unix.NFTA_SET_FLAGS, unix.NFT_SET_TIMEOUT|flags), numberAttr(unix.NFTA_SET_KEY_TYPE, typeIfName), numberAttr(unix.NFTA_SET_KEY_LEN, unix.IFNAMSIZ),
		bytesAttr(unix.NFTA_SET_TIMEOUT, binary.BigEndian.AppendUint64(nil, uint64(timeout.Milliseconds()))))
}

func nameKey(link string) []byte {
	key := make([]byte, unix.IFNAMSIZ)
	copy(key, link)
	return key
}

// dropNamesIn drops a packet whose outgoing link is in the set.
func dropNamesIn(set string) []byte {
	const verdictDrop = 0
	return slices.Concat(loadMeta(unix.NFT_META_OIFNAME),
		expression("lookup", stringAttr(unix.NFTA_LOOKUP_SET, set), numberAttr(unix.NFTA_LOOKUP_SREG, unix.NFT_REG_1)),
		immediate(unix.NFT_REG_VERDICT, nested(unix.NFTA_DATA_VERDICT, numberAttr(unix.NFTA_VERDICT_CODE, verdictDrop))))
}

// SetDiscarding starts or ends the discarding of every frame that a link is to send, also those of packet
// sockets. It uses the qdisc blackhole, which reports success to the sender and needs no module.
func (n *Netns) SetDiscarding(name string, discard bool) error {
	l, err := n.link(name)
	if errors.As(err, new(netlink.LinkNotFoundError)) {
		return nil
	} else if err != nil {
		return err
	}
	blackhole := &netlink.GenericQdisc{QdiscType: "blackhole", QdiscAttrs: netlink.QdiscAttrs{LinkIndex: l.Attrs().Index, Parent: netlink.HANDLE_ROOT}}
	if discard {
		err = n.handle.QdiscReplace(blackhole)
	} else {
		err = n.removeQdisc(l, blackhole)
	}
	if err != nil {
		return fmt.Errorf("change the qdisc of %s: %w", name, err)
	}
	return nil
}

// removeQdisc deletes q if the link has a qdisc of its type.
func (n *Netns) removeQdisc(l netlink.Link, q netlink.Qdisc) error {
	all, err := dump(func() ([]netlink.Qdisc, error) { return n.handle.QdiscList(l) })
	if slices.ContainsFunc(all, func(has netlink.Qdisc) bool { return has.Type() == q.Type() }) {
		return n.handle.QdiscDel(q)
	}
	if errors.Is(err, unix.EOPNOTSUPP) { // the kernel has no qdiscs
		return nil
	}
	return err
}
