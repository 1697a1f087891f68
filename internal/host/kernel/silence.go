// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package kernel

import (
	"encoding/binary"
	"fmt"
	"slices"
	"time"

	"golang.org/x/sys/unix"
)

// MaxSilence is when the kernel ends a silence by itself. KubeVirt gives up on a migration's target pod
// after 15 minutes.
const MaxSilence = 30 * time.Minute

// SetSilent starts or ends a silence, in which the namespace's own stack sends no IP or ARP packet
// through the link with this name. The link need not exist yet. Frames from a bridge or a macvtap pass.
// For the families arp and inet, it is one nftables transaction like this:
//
//	table FAMILY weft-silent-NAME {
//		set links { type ifname; flags timeout; elements = { NAME timeout 30m } }
//		chain output { type filter hook output priority 0; oifname @links drop }
//	}
func (n *Netns) SetSilent(name string, silent bool) error {
	return n.setSilent(name, silent, MaxSilence)
}

func (n *Netns) setSilent(name string, silent bool, timeout time.Duration) error {
	const hookARPOut = 1 // NF_ARP_OUT
	table := "weft-silent-" + name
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

func silenceTable(family uint8, hook uint32, table, link string, timeout time.Duration) []byte {
	const (
		chain, set  = "output", "links"
		typeIfName  = 41 // for nft(8), which shows the elements
		verdictDrop = 0
	)
	key := make([]byte, unix.IFNAMSIZ)
	copy(key, link)
	return slices.Concat(
		nftMessage(unix.NFT_MSG_NEWTABLE, family, table),
		nftMessage(unix.NFT_MSG_NEWSET, family, table, stringAttr(unix.NFTA_SET_NAME, set), numberAttr(unix.NFTA_SET_ID, uint32(family)),
			numberAttr(unix.NFTA_SET_FLAGS, unix.NFT_SET_TIMEOUT), numberAttr(unix.NFTA_SET_KEY_TYPE, typeIfName), numberAttr(unix.NFTA_SET_KEY_LEN, unix.IFNAMSIZ)),
		nftMessage(unix.NFT_MSG_NEWSETELEM, family, table, stringAttr(unix.NFTA_SET_ELEM_LIST_SET, set),
			nested(unix.NFTA_SET_ELEM_LIST_ELEMENTS, nested(unix.NFTA_LIST_ELEM,
				nested(unix.NFTA_SET_ELEM_KEY, bytesAttr(unix.NFTA_DATA_VALUE, key)),
				bytesAttr(unix.NFTA_SET_ELEM_TIMEOUT, binary.BigEndian.AppendUint64(nil, uint64(timeout.Milliseconds())))))),
		nftChain{family: family, table: table, name: chain, kind: "filter", hook: hook}.withRule(
			loadMeta(unix.NFT_META_OIFNAME),
			expression("lookup", stringAttr(unix.NFTA_LOOKUP_SET, set), numberAttr(unix.NFTA_LOOKUP_SREG, unix.NFT_REG_1)),
			immediate(unix.NFT_REG_VERDICT, nested(unix.NFTA_DATA_VERDICT, numberAttr(unix.NFTA_VERDICT_CODE, verdictDrop)))),
	)
}
