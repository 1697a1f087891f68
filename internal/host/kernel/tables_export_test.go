// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package kernel

import (
	"slices"

	"github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"
)

func netfilterRequest(kind, flags int, body []byte) *nl.NetlinkRequest {
	request := nl.NewNetlinkRequest(kind, flags)
	request.AddRawData(body)
	return request
}

// Commit applies nftables requests as one transaction, as another program would.
func Commit(n *Netns, messages []byte) error {
	header := []byte{unix.AF_UNSPEC, unix.NFNETLINK_V0, 0, unix.NFNL_SUBSYS_NFTABLES}
	begin := netfilterRequest(unix.NFNL_MSG_BATCH_BEGIN, 0, header).Serialize()
	end := netfilterRequest(unix.NFNL_MSG_BATCH_END, 0, header).Serialize()
	return n.do(func() error {
		fd, err := unix.Socket(unix.AF_NETLINK, unix.SOCK_RAW|unix.SOCK_NONBLOCK, unix.NETLINK_NETFILTER)
		if err != nil {
			return err
		}
		defer unix.Close(fd)
		if _, err := unix.Write(fd, slices.Concat(begin, messages, end)); err != nil {
			return err
		}
		answer := make([]byte, unix.NLMSG_HDRLEN+4)
		if size, _ := unix.Read(fd, answer); size > 0 { // the kernel answers only with errors
			return unix.Errno(-int32(nl.NativeEndian().Uint32(answer[unix.NLMSG_HDRLEN:])))
		}
		return nil
	})
}

// AddTable creates an empty nftables table.
func AddTable(n *Netns, name string) error {
	attr := nl.NewRtAttr(unix.NFTA_TABLE_NAME, nl.ZeroTerminated(name))
	body := slices.Concat([]byte{unix.NFPROTO_INET, unix.NFNETLINK_V0, 0, 0}, attr.Serialize())
	return Commit(n, netfilterRequest(unix.NFNL_SUBSYS_NFTABLES<<8|unix.NFT_MSG_NEWTABLE, unix.NLM_F_CREATE, body).Serialize())
}

// Tables returns the names of the nftables tables.
func Tables(n *Netns) (names []string, err error) {
	header := []byte{unix.NFPROTO_UNSPEC, unix.NFNETLINK_V0, 0, 0}
	request := netfilterRequest(unix.NFNL_SUBSYS_NFTABLES<<8|unix.NFT_MSG_GETTABLE, unix.NLM_F_DUMP, header)
	err = n.do(func() error {
		tables, err := request.Execute(unix.NETLINK_NETFILTER, 0)
		for _, table := range tables {
			attrs, _ := nl.ParseRouteAttrAsMap(table[len(header):])
			names = append(names, unix.ByteSliceToString(attrs[unix.NFTA_TABLE_NAME].Value))
		}
		return err
	})
	return names, err
}
