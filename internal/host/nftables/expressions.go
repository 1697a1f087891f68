// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package nftables

import (
	"encoding/binary"
	"slices"

	"golang.org/x/sys/unix"
)

// The functions in this file encode nftables expressions. Those named load write register 1, and the others read it.

func loadConntrack(key uint32) []byte {
	return expression("ct", numberAttr(unix.NFTA_CT_KEY, key), numberAttr(unix.NFTA_CT_DREG, unix.NFT_REG_1))
}

func loadPayload(base, offset, size uint32) []byte {
	return payloadInto(unix.NFT_REG_1, base, offset, size)
}

func payloadInto(register, base, offset, size uint32) []byte {
	return expression("payload", numberAttr(unix.NFTA_PAYLOAD_DREG, register), numberAttr(unix.NFTA_PAYLOAD_BASE, base),
		numberAttr(unix.NFTA_PAYLOAD_OFFSET, offset), numberAttr(unix.NFTA_PAYLOAD_LEN, size))
}

func loadTransport(offset, size uint32) []byte {
	return loadPayload(unix.NFT_PAYLOAD_TRANSPORT_HEADER, offset, size)
}

// mask clears all other bits.
func mask(bits []byte) []byte { return maskAndFlip(bits, make([]byte, len(bits))) }

// maskAndFlip is mask, followed by an exclusive or with flipped.
func maskAndFlip(bits, flipped []byte) []byte {
	return expression("bitwise", numberAttr(unix.NFTA_BITWISE_SREG, unix.NFT_REG_1), numberAttr(unix.NFTA_BITWISE_DREG, unix.NFT_REG_1),
		numberAttr(unix.NFTA_BITWISE_LEN, uint32(len(bits))), nested(unix.NFTA_BITWISE_MASK, bytesAttr(unix.NFTA_DATA_VALUE, bits)),
		nested(unix.NFTA_BITWISE_XOR, bytesAttr(unix.NFTA_DATA_VALUE, flipped)))
}

func equals(load []byte, value ...byte) []byte {
	return slices.Concat(load, compare(unix.NFT_CMP_EQ, value))
}

func between(load, from, to []byte) []byte {
	return slices.Concat(load, compare(unix.NFT_CMP_GTE, from), compare(unix.NFT_CMP_LTE, to))
}

func hasBits(load, bits []byte) []byte { return equals(slices.Concat(load, mask(bits)), bits...) }

func isProtocol(number uint8) []byte { return equals(loadMeta(unix.NFT_META_L4PROTO), number) }

func isEtherType(number uint16) []byte {
	return equals(loadMeta(unix.NFT_META_PROTOCOL), be16(number)...)
}

// opensTCP matches a SYN without ACK.
func opensTCP() []byte {
	const flagSYN, flagACK = 0x02, 0x10
	return slices.Concat(isProtocol(unix.IPPROTO_TCP), loadTransport(13, 1), equals(mask([]byte{flagSYN | flagACK}), flagSYN))
}

// changeMark gives some bits of the packet's mark a value, and keeps the others.
func changeMark(bits, value uint32) []byte {
	return slices.Concat(loadMeta(unix.NFT_META_MARK),
		maskAndFlip(binary.NativeEndian.AppendUint32(nil, ^bits), binary.NativeEndian.AppendUint32(nil, value)),
		expression("meta", numberAttr(unix.NFTA_META_KEY, unix.NFT_META_MARK), numberAttr(unix.NFTA_META_SREG, unix.NFT_REG_1)))
}

// clampSegmentSize lowers the MSS option of a TCP segment to what its route allows.
func clampSegmentSize() []byte {
	const optionMSS = 2
	return slices.Concat(
		expression("rt", numberAttr(unix.NFTA_RT_KEY, unix.NFT_RT_TCPMSS), numberAttr(unix.NFTA_RT_DREG, unix.NFT_REG_1)),
		expression("byteorder", numberAttr(unix.NFTA_BYTEORDER_SREG, unix.NFT_REG_1), numberAttr(unix.NFTA_BYTEORDER_DREG, unix.NFT_REG_1),
			numberAttr(unix.NFTA_BYTEORDER_OP, unix.NFT_BYTEORDER_HTON), numberAttr(unix.NFTA_BYTEORDER_LEN, 2), numberAttr(unix.NFTA_BYTEORDER_SIZE, 2)),
		expression("exthdr", numberAttr(unix.NFTA_EXTHDR_OP, unix.NFT_EXTHDR_OP_TCPOPT), bytesAttr(unix.NFTA_EXTHDR_TYPE, []byte{optionMSS}),
			numberAttr(unix.NFTA_EXTHDR_OFFSET, 2), numberAttr(unix.NFTA_EXTHDR_LEN, 2), numberAttr(unix.NFTA_EXTHDR_SREG, unix.NFT_REG_1)))
}

func be16(n uint16) []byte { return binary.BigEndian.AppendUint16(nil, n) }

// labelBits returns the 128 conntrack labels with one of them set.
func labelBits(label int) []byte {
	bits := make([]byte, 16)
	bits[label/8] = 1 << (label % 8)
	return bits
}

// setLabel adds a label to the packet's connection, and keeps its other labels.
func setLabel(label int) []byte {
	return slices.Concat(immediate(unix.NFT_REG_1, bytesAttr(unix.NFTA_DATA_VALUE, labelBits(label))),
		expression("ct", numberAttr(unix.NFTA_CT_KEY, unix.NFT_CT_LABELS), numberAttr(unix.NFTA_CT_SREG, unix.NFT_REG_1)))
}

// verdictFor ends a rule. Only a jump and a goto have a chain.
func verdictFor(code int32, chain string) []byte {
	attrs := numberAttr(unix.NFTA_VERDICT_CODE, uint32(code))
	if chain != "" {
		attrs = append(attrs, stringAttr(unix.NFTA_VERDICT_CHAIN, chain)...)
	}
	return immediate(unix.NFT_REG_VERDICT, nested(unix.NFTA_DATA_VERDICT, attrs))
}

func accept() []byte { return verdictFor(1, "") } // NF_ACCEPT

func drop() []byte { return verdictFor(0, "") } // NF_DROP
