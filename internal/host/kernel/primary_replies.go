// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package kernel

import (
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"path"
	"slices"
	"strings"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

const (
	replyFilter = "weft-primary"
	// replyMark is outside the bits that WireGuard, Tailscale and Istio test.
	replyMark = 0x10000000
	// replyLabel is a conntrack label, because the connection's mark belongs to the pod's own firewall.
	replyLabel = 95
)

// ErrNoMarks means that the kernel rejected the nftables rules that recognize replies.
var ErrNoMarks = errors.New("the kernel does not support nftables with connection tracking")

// markReplies gives replyMark to the packets that are about to leave through another link, although their
// connection arrived on this one. It leaves a packet that the pod has marked to the pod's rules.
//
//	table inet weft-primary {
//		chain input { type filter hook input priority 300; iif LINK ct direction original ct label set 95 }
//		chain output { type route hook output priority 300; oif != LINK meta mark 0 ct label 95 meta mark set 0x10000000 }
//		chain postrouting { type filter hook postrouting priority 300; meta mark 0x10000000 tcp option maxseg size set rt mtu }
//	}
//
// The last rule is needed because TCP takes its segment size from the route that the mark then overrides.
func (n *Netns) markReplies(link *netlink.LinkAttrs) error {
	const (
		last              = 300 // after the pod's mangle, nat and filter chains
		directionOriginal = 0
		optionMSS         = 2
	)
	chain := func(name, kind string, hook uint32) nftChain {
		return nftChain{family: unix.NFPROTO_INET, table: replyFilter, name: name, kind: kind, hook: hook, priority: last}
	}
	index, mark := binary.NativeEndian.AppendUint32(nil, uint32(link.Index)), binary.NativeEndian.AppendUint32(nil, replyMark)
	err := n.nftCommit(slices.Concat(
		nftDeleteTable(unix.NFPROTO_INET, replyFilter),
		nftMessage(unix.NFT_MSG_NEWTABLE, unix.NFPROTO_INET, replyFilter),
		chain("input", "filter", unix.NF_INET_LOCAL_IN).withRule(
			loadMeta(unix.NFT_META_IIF), compare(unix.NFT_CMP_EQ, index),
			equals(loadConntrack(unix.NFT_CT_DIRECTION), directionOriginal), setLabel(replyLabel)),
		chain("output", "route", unix.NF_INET_LOCAL_OUT).withRule(
			loadMeta(unix.NFT_META_OIF), compare(unix.NFT_CMP_NEQ, index),
			loadMeta(unix.NFT_META_MARK), compare(unix.NFT_CMP_EQ, make([]byte, len(mark))),
			hasBits(loadConntrack(unix.NFT_CT_LABELS), labelBits(replyLabel)),
			immediate(unix.NFT_REG_1, bytesAttr(unix.NFTA_DATA_VALUE, mark)),
			expression("meta", numberAttr(unix.NFTA_META_KEY, unix.NFT_META_MARK), numberAttr(unix.NFTA_META_SREG, unix.NFT_REG_1))),
		chain("postrouting", "filter", unix.NF_INET_POST_ROUTING).withRule(
			loadMeta(unix.NFT_META_MARK), compare(unix.NFT_CMP_EQ, mark),
			expression("rt", numberAttr(unix.NFTA_RT_KEY, unix.NFT_RT_TCPMSS), numberAttr(unix.NFTA_RT_DREG, unix.NFT_REG_1)),
			expression("byteorder", numberAttr(unix.NFTA_BYTEORDER_SREG, unix.NFT_REG_1), numberAttr(unix.NFTA_BYTEORDER_DREG, unix.NFT_REG_1),
				numberAttr(unix.NFTA_BYTEORDER_OP, unix.NFT_BYTEORDER_HTON), numberAttr(unix.NFTA_BYTEORDER_LEN, 2), numberAttr(unix.NFTA_BYTEORDER_SIZE, 2)),
			expression("exthdr", numberAttr(unix.NFTA_EXTHDR_OP, unix.NFT_EXTHDR_OP_TCPOPT), bytesAttr(unix.NFTA_EXTHDR_TYPE, []byte{optionMSS}),
				numberAttr(unix.NFTA_EXTHDR_OFFSET, 2), numberAttr(unix.NFTA_EXTHDR_LEN, 2), numberAttr(unix.NFTA_EXTHDR_SREG, unix.NFT_REG_1))),
	))
	if err != nil {
		return fmt.Errorf("%w: write table %s: %w", ErrNoMarks, replyFilter, err)
	}
	return nil
}

func (n *Netns) unmarkReplies() error {
	if err := n.nftCommit(nftDeleteTable(unix.NFPROTO_INET, replyFilter)); err != nil {
		return fmt.Errorf("%w: delete table %s: %w", ErrNoMarks, replyFilter, err)
	}
	return nil
}

// loosenReversePath replaces strict reverse path filtering on a link with the loose kind, because the filter
// looks up the reply's route without its mark. The alternative, src_valid_mark, breaks transparent proxies.
func (n *Netns) loosenReversePath(link string) error {
	const strict = "1"
	loose := Sysctl{Family: IPv4, Name: "rp_filter", Value: "2"}
	err := n.do(func() error {
		all, errAll := os.ReadFile(path.Join(loose.dir("all"), loose.Name))
		own, errOwn := os.ReadFile(path.Join(loose.dir(link), loose.Name))
		if err := errors.Join(errAll, errOwn); err != nil || strings.TrimSpace(max(string(all), string(own))) != strict {
			return err
		}
		return loose.write(link)
	})
	if err != nil {
		return fmt.Errorf("set rp_filter of %s: %w", link, err)
	}
	return nil
}
