// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package kernel

import "golang.org/x/sys/unix"

// AddTable creates an empty nftables table.
func AddTable(n *Netns, name string) error {
	return n.nftCommit(nftMessage(unix.NFT_MSG_NEWTABLE, unix.NFPROTO_INET, name))
}

// Tables returns the names of the nftables tables.
func Tables(n *Netns) (names []string, _ error) {
	s, err := n.nftSocket()
	if err != nil {
		return nil, err
	}
	defer s.close()
	tables, err := s.list(unix.NFT_MSG_GETTABLE, unix.NFPROTO_UNSPEC)
	for _, t := range tables {
		names = append(names, t.table())
	}
	return names, err
}
