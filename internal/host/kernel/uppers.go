// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package kernel

import (
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"
)

// HostLinks is Links for the host, with Uppers that include the macvlans and similar links of pods. It
// searches the namespaces for which the host has an ID, as it has for each with a veth to the host, and
// those in Pods.
func (h *Host) HostLinks() ([]Link, error) {
	all, err := h.Links(Namespace{})
	if err != nil {
		return nil, err
	}
	return all, inside(Namespace{}, func(n *Netns) error {
		if h.Pods != nil {
			n.assignIDs(h.Pods())
		}
		ids, err := dump(n.namespaceIDs)
		if err != nil {
			return fmt.Errorf("list the network namespaces: %w", err)
		}
		var stacked []netlink.Link
		for _, id := range ids {
			links, _ := dump(func() ([]netlink.Link, error) { return n.stackedLinks(id) }) // a namespace can end at any time
			stacked = append(stacked, links...)
		}
		// The kernel gives the host an ID for itself when it first describes such a link.
		host, err := n.handle.GetNetNsIdByFd(int(n.file.Fd()))
		for _, l := range stacked {
			i := slices.IndexFunc(all, func(lower Link) bool { return lower.Index == l.Attrs().ParentIndex })
			if i >= 0 && l.Attrs().NetNsID == host {
				all[i].Uppers = append(all[i].Uppers, fmt.Sprintf("%s %s of a pod", l.Type(), l.Attrs().Name))
			}
		}
		return wrap("find the host's namespace ID", err)
	})
}

// assignIDs gives each namespace an ID, which ends with it. It skips those that have one or are gone.
func (n *Netns) assignIDs(paths []string) {
	const anyID = -1
	for _, path := range paths {
		if fd, err := unix.Open(path, unix.O_RDONLY|unix.O_NONBLOCK|unix.O_CLOEXEC, 0); err == nil {
			_ = n.handle.SetNetNsIdByFd(fd, anyID)
			unix.Close(fd)
		}
	}
}

func (n *Netns) namespaceIDs() (ids []uint32, _ error) {
	request, err := n.request(unix.RTM_GETNSID, unix.NLM_F_DUMP, 0)
	if err != nil {
		return nil, err
	}
	header := nl.NewRtGenMsg()
	request.Data = []nl.NetlinkRequestData{header}
	answers, err := request.Execute(unix.NETLINK_ROUTE, unix.RTM_NEWNSID)
	for _, a := range answers {
		if id := attribute(a[header.Len():], unix.NETNSA_NSID); len(id) == 4 {
			ids = append(ids, binary.NativeEndian.Uint32(id))
		}
	}
	return ids, err
}

// stackedLinks lists the links of another namespace whose lower link is outside it.
func (n *Netns) stackedLinks(namespaceID uint32) (stacked []netlink.Link, _ error) {
	request, err := n.request(unix.RTM_GETLINK, unix.NLM_F_DUMP, 0)
	if err != nil {
		return nil, err
	}
	request.AddData(nl.NewRtAttr(unix.IFLA_TARGET_NETNSID, nl.Uint32Attr(namespaceID)))
	answers, err := request.Execute(unix.NETLINK_ROUTE, unix.RTM_NEWLINK)
	for _, a := range answers {
		l, err := netlink.LinkDeserialize(nil, a)
		if err == nil && l.Attrs().NetNsID >= 0 && slices.Contains([]string{"macvlan", "macvtap", "ipvlan", "ipvtap", "vlan", "macsec"}, l.Type()) {
			stacked = append(stacked, l)
		}
	}
	return stacked, err
}
