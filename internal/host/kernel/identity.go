// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package kernel

import (
	"errors"
	"fmt"
	"net"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// LinkID identifies a link within a namespace, across changes of its name and MAC. The index alone does
// not: a link that moves in keeps its index, which a deleted link may have had.
type LinkID struct {
	Index  int
	Kind   string
	Lower  int    // index of a veth's peer, or of the link that it is stacked on
	Device string // hardware device, where the kernel reports it
}

func idOf(l netlink.Link) LinkID {
	attrs := l.Attrs()
	return LinkID{Index: attrs.Index, Kind: l.Type(), Lower: attrs.ParentIndex, Device: attrs.ParentDev}
}

// Identify returns the identity of the link with this name, or ErrNoLink.
func (n *Netns) Identify(name string) (LinkID, error) {
	l, err := n.link(name)
	if err != nil {
		return LinkID{}, noLink(err)
	}
	return idOf(l), nil
}

// NameOf returns a link's current name, or ErrNoLink if it has left the namespace.
func (n *Netns) NameOf(id LinkID) (string, error) {
	l, err := n.handle.LinkByIndex(id.Index)
	if err == nil && idOf(l) != id {
		err = ErrNoLink
	}
	if err != nil {
		return "", fmt.Errorf("find link %d in %s: %w", id.Index, n.path, noLink(err))
	}
	return l.Attrs().Name, nil
}

// Reclaim takes a renamed link down and gives it back its name. It deletes a placeholder with that name,
// which is a dummy or tap link that is down. Any other link yields a ClashError, and nothing changes.
func (n *Netns) Reclaim(current, name string) error {
	l, err := n.link(current)
	if err != nil {
		return err
	}
	switch other, err := n.link(name); {
	case errors.Is(noLink(err), ErrNoLink):
	case err != nil:
		return err
	case other.Attrs().Flags&net.FlagUp != 0 || (other.Type() != "dummy" && other.Type() != "tuntap"):
		return &ClashError{Name: name}
	default:
		if err := n.handle.LinkDel(other); err != nil && !errors.Is(err, unix.ENODEV) {
			return fmt.Errorf("remove the placeholder %s: %w", name, err)
		}
	}
	if err := n.SetUp(current, false); err != nil {
		return err
	}
	return n.rename(l, name)
}
