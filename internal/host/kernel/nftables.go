// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package kernel

import (
	"encoding/binary"
	"errors"
	"slices"
	"syscall"

	"github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"
)

// nftChain is a base chain.
type nftChain struct {
	family            uint8
	table, name, kind string
	hook, priority    uint32
}

// withRule encodes the requests that create the chain and its only rule.
func (c nftChain) withRule(expressions ...[]byte) []byte {
	return slices.Concat(
		nftMessage(unix.NFT_MSG_NEWCHAIN, c.family, c.table, stringAttr(unix.NFTA_CHAIN_NAME, c.name), stringAttr(unix.NFTA_CHAIN_TYPE, c.kind),
			nested(unix.NFTA_CHAIN_HOOK, numberAttr(unix.NFTA_HOOK_HOOKNUM, c.hook), numberAttr(unix.NFTA_HOOK_PRIORITY, c.priority))),
		nftMessage(unix.NFT_MSG_NEWRULE, c.family, c.table, stringAttr(unix.NFTA_RULE_CHAIN, c.name), nested(unix.NFTA_RULE_EXPRESSIONS, expressions...)),
	)
}

// nftDeleteTable creates the table first, because deleting a missing one would fail the transaction.
func nftDeleteTable(family uint8, table string) []byte {
	return slices.Concat(nftMessage(unix.NFT_MSG_NEWTABLE, family, table), nftMessage(unix.NFT_MSG_DELTABLE, family, table))
}

func expression(name string, data ...[]byte) []byte {
	return nested(unix.NFTA_LIST_ELEM, stringAttr(unix.NFTA_EXPR_NAME, name), nested(unix.NFTA_EXPR_DATA, data...))
}

// loadMeta loads a property of the packet into register 1.
func loadMeta(key uint32) []byte {
	return expression("meta", numberAttr(unix.NFTA_META_KEY, key), numberAttr(unix.NFTA_META_DREG, unix.NFT_REG_1))
}

// compare ends the rule unless register 1 has that relation to value.
func compare(relation uint32, value []byte) []byte {
	return expression("cmp", numberAttr(unix.NFTA_CMP_SREG, unix.NFT_REG_1), numberAttr(unix.NFTA_CMP_OP, relation),
		nested(unix.NFTA_CMP_DATA, bytesAttr(unix.NFTA_DATA_VALUE, value)))
}

func immediate(register uint32, data []byte) []byte {
	return expression("immediate", numberAttr(unix.NFTA_IMMEDIATE_DREG, register), nested(unix.NFTA_IMMEDIATE_DATA, data))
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
