// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package kernel

import (
	"context"
	"fmt"
	"slices"

	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"
)

// HostLinks lists the links of the caller's namespace, and needs no capability. It omits addresses and
// hardware details, so that it is cheap enough to call after every change.
func HostLinks() ([]Link, error) {
	answers, err := dump(func() ([][]byte, error) {
		request := nl.NewNetlinkRequest(unix.RTM_GETLINK, unix.NLM_F_DUMP)
		request.AddData(nl.NewIfInfomsg(unix.AF_UNSPEC))
		return request.Execute(unix.NETLINK_ROUTE, unix.RTM_NEWLINK)
	})
	if err != nil {
		return nil, fmt.Errorf("list the host's links: %w", err)
	}
	links, all := make([]netlink.Link, len(answers)), make([]Link, len(answers))
	for i, a := range answers {
		if links[i], err = netlink.LinkDeserialize(nil, a); err != nil {
			return nil, fmt.Errorf("list the host's links: %w", err)
		}
		all[i] = basicLink(links[i])
		if attrs := links[i].Attrs(); attrs.NetNsID >= 0 && slices.Contains([]string{"macvlan", "macvtap", "ipvlan", "ipvtap"}, all[i].Kind) {
			all[i].OuterLower = attrs.ParentIndex
		}
	}
	fillStacking(all, links)
	return all, nil
}

// WatchLinks is Host.Watch for only the links of the caller's namespace. It needs no capability.
func WatchLinks(ctx context.Context, changed func()) error {
	links, err := subscribe(unix.NETLINK_ROUTE, unix.RTMGRP_LINK)
	if err != nil {
		return fmt.Errorf("watch links: %w", err)
	}
	defer links.Close()
	defer context.AfterFunc(ctx, func() { _ = links.Close() })() // closing interrupts the read
	changed()
	err = readEvents(links, changed, func([]byte) bool { return true })
	if ctx.Err() != nil {
		return nil //nolint:nilerr // normal shutdown
	}
	return fmt.Errorf("watch links: %w", err)
}
