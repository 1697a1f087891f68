// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package kernel

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// MaxSilence is when the kernel ends a silence that nobody renews. It does not limit a migration, for which
// KubeVirt allows 150 seconds per GiB: AwaitArrival renews the silence for as long as that takes.
const MaxSilence = 30 * time.Minute

// yieldTime exceeds the time for which a migration's source pod outlives the VM's departure.
const yieldTime = time.Minute

// SetSilent starts a silence of the link that lasts for MaxSilence, or ends it.
func (n *Netns) SetSilent(name string, silent bool) error {
	if silent {
		return n.Silence(name, MaxSilence)
	}
	return n.EndSilence(name)
}

// Silenced reports whether SetSilent has started a silence for the link and not ended it. It may have expired.
func (h *Host) Silenced(ns Namespace, name string) (silenced bool, err error) {
	err = inside(ns, func(n *Netns) (err error) {
		silenced, err = n.HasSilence(name)
		return err
	})
	return silenced, wrap("list nftables tables", err)
}

// Yield makes a link send nothing for a minute after another host has announced one of its present addresses.
// So a duplicate address cuts the VM off for that minute, as can two migrations that end within two seconds.
func (n *Netns) Yield(name string) error { return n.yield(name, yieldTime) }

func (n *Netns) yield(name string, timeout time.Duration) error {
	l, err := n.ethernetLink(name)
	if l == nil {
		return err
	}
	addrs, err := dump(func() ([]netlink.Addr, error) { return n.handle.AddrList(l, unix.AF_UNSPEC) })
	if err != nil {
		return fmt.Errorf("list addresses of %s: %w", name, err)
	}
	var announced []netip.Addr
	for _, a := range slices.DeleteFunc(addrs, needsNoAnnouncement) {
		ip, _ := netip.AddrFromSlice(a.IP)
		announced = append(announced, ip.Unmap())
	}
	return n.YieldAddresses(name, announced, timeout)
}

// SetDiscarding starts or ends the discarding of every frame that a link is to send, also those of packet
// sockets. It uses the qdisc blackhole, which reports success to the sender and needs no module.
func (n *Netns) SetDiscarding(name string, discard bool) error {
	l, err := n.link(name)
	if errors.As(err, new(netlink.LinkNotFoundError)) {
		return nil
	} else if err != nil {
		return err
	}
	blackhole := &netlink.GenericQdisc{QdiscType: "blackhole", LinkIndex: l.Attrs().Index, Parent: netlink.HANDLE_ROOT}
	if discard {
		err = n.handle.QdiscReplace(blackhole)
	} else {
		err = n.removeQdisc(l, blackhole)
	}
	if err != nil {
		return fmt.Errorf("change the qdisc of %s: %w", name, err)
	}
	return nil
}

// removeQdisc deletes q if the link has a qdisc of its type.
func (n *Netns) removeQdisc(l netlink.Link, q netlink.Qdisc) error {
	all, err := dump(func() ([]netlink.Qdisc, error) { return n.handle.QdiscList(l) })
	if slices.ContainsFunc(all, func(has netlink.Qdisc) bool { return has.Type() == q.Type() }) {
		return n.handle.QdiscDel(q)
	}
	if errors.Is(err, unix.EOPNOTSUPP) { // the kernel has no qdiscs
		return nil
	}
	return err
}
