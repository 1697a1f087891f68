// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package nftables

import (
	"encoding/binary"
	"slices"
	"time"

	"golang.org/x/sys/unix"
)

// keyField is one part of the key of a dynamicSet.
type keyField struct {
	load     func(register uint32) []byte
	size     uint32
	dataType uint32 // for nft(8), which shows the elements
}

func payloadField(base, offset, size, dataType uint32) keyField {
	load := func(register uint32) []byte { return payloadInto(register, base, offset, size) }
	return keyField{load: load, size: size, dataType: dataType}
}

func portField(offset uint32) keyField {
	const typeInetService = 13
	return payloadField(unix.NFT_PAYLOAD_TRANSPORT_HEADER, offset, 2, typeInetService)
}

func protocolField() keyField {
	const typeInetProto = 12
	load := func(register uint32) []byte { return metaInto(register, unix.NFT_META_L4PROTO) }
	return keyField{load: load, size: 1, dataType: typeInetProto}
}

// registers returns how many 32-bit registers the field fills.
func (f keyField) registers() uint32 { return (f.size + 3) / 4 }

// dynamicSet is an nftables set that rules fill from packets. Its elements expire. An expression that
// cannot add an element, because the set is full, ends its rule.
type dynamicSet struct {
	name string
	key  []keyField
}

// create encodes the request that creates the set, unless it exists.
func (s dynamicSet) create(family uint8, table string, capacity uint32) []byte {
	const (
		typeBits   = 6                // of each field in the type of a concatenation
		gcInterval = 10 * time.Second // each collection visits every element
	)
	var dataType, length uint32
	for _, f := range s.key {
		dataType = dataType<<typeBits | f.dataType
		length += 4 * f.registers()
	}
	if len(s.key) == 1 { // only a concatenation is padded
		length = s.key[0].size
	}
	return message(unix.NFT_MSG_NEWSET, family, table, stringAttr(unix.NFTA_SET_NAME, s.name),
		numberAttr(unix.NFTA_SET_ID, 0), // rules use the name
		numberAttr(unix.NFTA_SET_FLAGS, unix.NFT_SET_TIMEOUT|unix.NFT_SET_EVAL),
		numberAttr(unix.NFTA_SET_KEY_TYPE, dataType), numberAttr(unix.NFTA_SET_KEY_LEN, length),
		numberAttr(unix.NFTA_SET_GC_INTERVAL, uint32(gcInterval.Milliseconds())),
		nested(unix.NFTA_SET_DESC, numberAttr(unix.NFTA_SET_DESC_SIZE, capacity)))
}

func (s dynamicSet) loadKey() (expressions []byte) {
	register := uint32(unix.NFT_REG32_00)
	for _, f := range s.key {
		expressions = append(expressions, f.load(register)...)
		register += f.registers()
	}
	return expressions
}

// contains ends the rule unless the set has the packet's key.
func (s dynamicSet) contains() []byte { return s.lookUp(0) }

func (s dynamicSet) lookUp(flags uint32) []byte {
	return slices.Concat(s.loadKey(), expression("lookup", stringAttr(unix.NFTA_LOOKUP_SET, s.name),
		numberAttr(unix.NFTA_LOOKUP_SREG, unix.NFT_REG32_00), numberAttr(unix.NFTA_LOOKUP_FLAGS, flags)))
}

// add adds the packet's key, or ends the rule if the set has it. longest is the most that an update may give
// the element later: nft(8) cannot restore one that expires after the timeout with which it was created,
// because the kernel rejects it (https://git.kernel.org/linus/c0f38a8c6017).
func (s dynamicSet) add(timeout, longest time.Duration) []byte {
	return slices.Concat(s.lookUp(unix.NFT_LOOKUP_F_INV), s.change(unix.NFT_DYNSET_OP_ADD, timeoutAttr(longest)), s.update(timeout))
}

// update adds the packet's key, or replaces its expiry.
func (s dynamicSet) update(timeout time.Duration) []byte {
	return s.change(unix.NFT_DYNSET_OP_UPDATE, timeoutAttr(timeout))
}

// remove deletes the packet's key. It needs Linux 5.4.
func (s dynamicSet) remove() []byte {
	const operationDelete = 2 // NFT_DYNSET_OP_DELETE
	return s.change(operationDelete, nil)
}

func (s dynamicSet) change(operation uint32, timeout []byte) []byte {
	return slices.Concat(s.loadKey(), expression("dynset", stringAttr(unix.NFTA_DYNSET_SET_NAME, s.name),
		numberAttr(unix.NFTA_DYNSET_OP, operation), numberAttr(unix.NFTA_DYNSET_SREG_KEY, unix.NFT_REG32_00), timeout))
}

func timeoutAttr(timeout time.Duration) []byte {
	return bytesAttr(unix.NFTA_DYNSET_TIMEOUT, binary.BigEndian.AppendUint64(nil, uint64(timeout.Milliseconds())))
}
