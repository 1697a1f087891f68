// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package kernel

import (
	"fmt"
	"slices"

	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"
)

// firstGroup is where the search for an unused link group starts. It is far from the small numbers that
// programs use.
const firstGroup = 9479

// RemoveTogether deletes links in one request, so that the kernel waits for RCU grace periods once
// instead of once per link. It skips a link that is gone, is a port, or has another link on top.
func (n *Netns) RemoveTogether(ids []LinkID) error {
	links, err := dump(n.listWithoutVFs)
	if err != nil {
		return fmt.Errorf("list links of %s: %w", n.path, err)
	}

	// The request deletes every link of the group, so no link may have it yet.
	group := uint32(firstGroup)
	for slices.ContainsFunc(links, func(l netlink.Link) bool { return l.Attrs().Group == group }) {
		group++
	}

	stack := make([]Link, len(links))
	members := 0
	fillStacking(stack, links)
	for i, l := range links {
		if !slices.Contains(ids, idOf(l)) || l.Attrs().MasterIndex != 0 || len(stack[i].Uppers) > 0 {
			continue
		}
		if err := n.handle.LinkSetGroup(l, int(group)); err != nil {
			return fmt.Errorf("add link %s to group %d: %w", l.Attrs().Name, group, err)
		}
		members++
	}
	if members == 0 {
		return nil
	}

	request, err := n.request(unix.RTM_DELLINK, unix.NLM_F_ACK, 0)
	if err != nil {
		return err
	}
	request.AddData(nl.NewRtAttr(unix.IFLA_GROUP, nl.Uint32Attr(group)))
	if _, err := request.Execute(unix.NETLINK_ROUTE, 0); err != nil {
		return fmt.Errorf("delete link group %d: %w", group, err)
	}
	return nil
}
