// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package kernel

import (
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"syscall"
	"time"

	"github.com/vishvananda/netlink/nl"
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
		// Deleting a table that does not exist would fail the transaction.
		batch = slices.Concat(batch, nftMessage(unix.NFT_MSG_NEWTABLE, family, table), nftMessage(unix.NFT_MSG_DELTABLE, family, table))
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
	expression := func(name string, data ...[]byte) []byte {
		return nested(unix.NFTA_LIST_ELEM, stringAttr(unix.NFTA_EXPR_NAME, name), nested(unix.NFTA_EXPR_DATA, data...))
	}
	return slices.Concat(
		nftMessage(unix.NFT_MSG_NEWTABLE, family, table),
		nftMessage(unix.NFT_MSG_NEWSET, family, table, stringAttr(unix.NFTA_SET_NAME, set), numberAttr(unix.NFTA_SET_ID, uint32(family)),
			numberAttr(unix.NFTA_SET_FLAGS, unix.NFT_SET_TIMEOUT), numberAttr(unix.NFTA_SET_KEY_TYPE, typeIfName), numberAttr(unix.NFTA_SET_KEY_LEN, unix.IFNAMSIZ)),
		nftMessage(unix.NFT_MSG_NEWSETELEM, family, table, stringAttr(unix.NFTA_SET_ELEM_LIST_SET, set),
			nested(unix.NFTA_SET_ELEM_LIST_ELEMENTS, nested(unix.NFTA_LIST_ELEM,
				nested(unix.NFTA_SET_ELEM_KEY, bytesAttr(unix.NFTA_DATA_VALUE, key)),
				bytesAttr(unix.NFTA_SET_ELEM_TIMEOUT, binary.BigEndian.AppendUint64(nil, uint64(timeout.Milliseconds())))))),
		nftMessage(unix.NFT_MSG_NEWCHAIN, family, table, stringAttr(unix.NFTA_CHAIN_NAME, chain), stringAttr(unix.NFTA_CHAIN_TYPE, "filter"),
			nested(unix.NFTA_CHAIN_HOOK, numberAttr(unix.NFTA_HOOK_HOOKNUM, hook), numberAttr(unix.NFTA_HOOK_PRIORITY, 0))),
		nftMessage(unix.NFT_MSG_NEWRULE, family, table, stringAttr(unix.NFTA_RULE_CHAIN, chain), nested(unix.NFTA_RULE_EXPRESSIONS,
			expression("meta", numberAttr(unix.NFTA_META_KEY, unix.NFT_META_OIFNAME), numberAttr(unix.NFTA_META_DREG, unix.NFT_REG_1)),
			expression("lookup", stringAttr(unix.NFTA_LOOKUP_SET, set), numberAttr(unix.NFTA_LOOKUP_SREG, unix.NFT_REG_1)),
			expression("immediate", numberAttr(unix.NFTA_IMMEDIATE_DREG, unix.NFT_REG_VERDICT),
				nested(unix.NFTA_IMMEDIATE_DATA, nested(unix.NFTA_DATA_VERDICT, numberAttr(unix.NFTA_VERDICT_CODE, verdictDrop)))))),
	)
}

// nftCommit applies the messages as one transaction. The kernel does so during the write, and answers
// only with errors.
func (n *Netns) nftCommit(messages []byte) error {
	fd := -1
	err := n.do(func() (err error) {
		fd, err = unix.Socket(unix.AF_NETLINK, unix.SOCK_RAW|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, unix.NETLINK_NETFILTER)
		return err
	})
	if err != nil {
		return err
	}
	defer unix.Close(fd)
	header := []byte{unix.AF_UNSPEC, unix.NFNETLINK_V0, 0, unix.NFNL_SUBSYS_NFTABLES}
	batch := slices.Concat(netlinkMessage(unix.NFNL_MSG_BATCH_BEGIN, 0, header), messages, netlinkMessage(unix.NFNL_MSG_BATCH_END, 0, header))
	if err := unix.Sendto(fd, batch, 0, &unix.SockaddrNetlink{Family: unix.AF_NETLINK}); err != nil {
		return err
	}
	answer := make([]byte, unix.NLMSG_HDRLEN+4) // the rest repeats the request
	switch _, err := unix.Read(fd, answer); {
	case errors.Is(err, unix.EAGAIN):
		return nil
	case err != nil:
		return err
	}
	return syscall.Errno(-int32(binary.NativeEndian.Uint32(answer[unix.NLMSG_HDRLEN:])))
}

// nftMessage encodes a request about a table or an object in it. All name the table in attribute 1.
func nftMessage(kind int, family uint8, table string, attrs ...[]byte) []byte {
	flags := unix.NLM_F_CREATE
	if kind == unix.NFT_MSG_DELTABLE {
		flags = 0
	}
	body := slices.Concat([]byte{family, unix.NFNETLINK_V0, 0, 0}, stringAttr(unix.NFTA_TABLE_NAME, table), slices.Concat(attrs...))
	return netlinkMessage(unix.NFNL_SUBSYS_NFTABLES<<8|kind, flags, body)
}

func netlinkMessage(kind, flags int, body []byte) []byte {
	request := nl.NewNetlinkRequest(kind, flags)
	request.AddRawData(body)
	return request.Serialize()
}

func bytesAttr(kind int, value []byte) []byte { return nl.NewRtAttr(kind, value).Serialize() }

func stringAttr(kind int, value string) []byte { return bytesAttr(kind, nl.ZeroTerminated(value)) }

func numberAttr(kind int, value uint32) []byte { return bytesAttr(kind, nl.BEUint32Attr(value)) }

func nested(kind int, attrs ...[]byte) []byte {
	return bytesAttr(kind|unix.NLA_F_NESTED, slices.Concat(attrs...))
}
