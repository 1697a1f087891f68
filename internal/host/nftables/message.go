// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package nftables

import (
	"slices"

	"github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"
)

// baseChain is a base chain.
type baseChain struct {
	family            uint8
	table, name, kind string
	hook, priority    uint32
}

// create encodes the request that creates the chain, unless it exists.
func (c baseChain) create() []byte {
	return message(unix.NFT_MSG_NEWCHAIN, c.family, c.table, stringAttr(unix.NFTA_CHAIN_NAME, c.name), stringAttr(unix.NFTA_CHAIN_TYPE, c.kind),
		nested(unix.NFTA_CHAIN_HOOK, numberAttr(unix.NFTA_HOOK_HOOKNUM, c.hook), numberAttr(unix.NFTA_HOOK_PRIORITY, c.priority)))
}

// withRule encodes the requests that create the chain and its only rule.
func (c baseChain) withRule(expressions ...[]byte) []byte {
	return slices.Concat(c.create(), appendRule(c.family, c.table, c.name, expressions...))
}

// appendRule encodes the request that appends a rule to a chain.
func appendRule(family uint8, table, chain string, expressions ...[]byte) []byte {
	return message(unix.NFT_MSG_NEWRULE, family, table, stringAttr(unix.NFTA_RULE_CHAIN, chain), nested(unix.NFTA_RULE_EXPRESSIONS, expressions...))
}

// deleteTable creates the table first, because deleting a missing one would fail the transaction.
func deleteTable(family uint8, table string) []byte {
	return slices.Concat(message(unix.NFT_MSG_NEWTABLE, family, table), message(unix.NFT_MSG_DELTABLE, family, table))
}

func expression(name string, data ...[]byte) []byte {
	return nested(unix.NFTA_LIST_ELEM, stringAttr(unix.NFTA_EXPR_NAME, name), nested(unix.NFTA_EXPR_DATA, data...))
}

// loadMeta loads a property of the packet into register 1.
func loadMeta(key uint32) []byte { return metaInto(unix.NFT_REG_1, key) }

func metaInto(register, key uint32) []byte {
	return expression("meta", numberAttr(unix.NFTA_META_KEY, key), numberAttr(unix.NFTA_META_DREG, register))
}

// compare ends the rule unless register 1 has that relation to value.
func compare(relation uint32, value []byte) []byte {
	return expression("cmp", numberAttr(unix.NFTA_CMP_SREG, unix.NFT_REG_1), numberAttr(unix.NFTA_CMP_OP, relation),
		nested(unix.NFTA_CMP_DATA, bytesAttr(unix.NFTA_DATA_VALUE, value)))
}

func immediate(register uint32, data []byte) []byte {
	return expression("immediate", numberAttr(unix.NFTA_IMMEDIATE_DREG, register), nested(unix.NFTA_IMMEDIATE_DATA, data))
}

// message encodes a request about a table or an object in it. All name the table in attribute 1.
func message(kind int, family uint8, table string, attrs ...[]byte) []byte {
	flags := unix.NLM_F_CREATE | unix.NLM_F_APPEND
	if slices.Contains([]int{unix.NFT_MSG_DELTABLE, unix.NFT_MSG_DELCHAIN, unix.NFT_MSG_DELRULE, unix.NFT_MSG_DELSET}, kind) {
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
