// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package kernel

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"

	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"

	"github.com/weftnet/weft/internal/host/pci"
)

// Host accesses the host's PCI network functions, links and namespaces. It caches nothing and is
// safe for concurrent use.
type Host struct {
	*pci.Bus
	// Pods, if set, returns the paths of pods' network namespaces. Set it before the first call.
	Pods func() []string
}

// Open returns a Host that uses the sysfs mounted at sysfsRoot.
func Open(sysfsRoot string) (*Host, error) {
	bus, err := pci.Open(sysfsRoot)
	if err != nil {
		return nil, err
	}
	return &Host{Bus: bus}, nil
}

// selfNetns avoids /proc/self, which is the main thread's view. Go parks that thread in a foreign
// namespace if it cannot switch back.
const selfNetns = "/proc/thread-self/ns/net"

// Open opens the namespace. If it is gone or its path has been reused, the error is fs.ErrNotExist.
func (ns Namespace) Open() (*Netns, error) { return open(ns) }

// open opens a namespace and verifies its ID.
func open(ns Namespace) (*Netns, error) {
	path := ns.Path
	if path == "" {
		path = selfNetns
	}
	n, err := OpenNetns(path)
	if errors.Is(err, unix.EINVAL) { // the file exists but is not a namespace
		return nil, fmt.Errorf("open network namespace %s: %w", path, fs.ErrNotExist)
	}
	if err != nil || ns.ID == 0 {
		return n, err
	}
	id, err := namespaceID(int(n.file.Fd()))
	if err == nil && id != ns.ID {
		err = fmt.Errorf("open network namespace %s: it was replaced (inode %d, expected %d): %w", path, id, ns.ID, fs.ErrNotExist)
	}
	if err != nil {
		return nil, errors.Join(err, n.Close())
	}
	return n, nil
}

func namespaceID(fd int) (uint64, error) {
	var stat unix.Stat_t
	if err := unix.Fstat(fd, &stat); err != nil {
		return 0, fmt.Errorf("stat network namespace: %w", err)
	}
	return stat.Ino, nil
}

// NamespaceID returns the inode of the network namespace at path, or fs.ErrNotExist if there is none.
func (h *Host) NamespaceID(path string) (uint64, error) {
	n, err := open(Namespace{Path: path})
	if err != nil {
		return 0, err
	}
	id, err := namespaceID(int(n.file.Fd()))
	return id, errors.Join(err, n.Close())
}

// inside opens a namespace for the duration of f.
func inside(ns Namespace, f func(*Netns) error) error {
	n, err := open(ns)
	if err != nil {
		return err
	}
	return errors.Join(f(n), n.Close())
}

// Links lists a namespace's links by index.
func (h *Host) Links(ns Namespace) ([]Link, error) {
	var all []Link
	err := inside(ns, func(n *Netns) (err error) {
		limits := map[int]mtuRange{}
		all, err = n.links(func() ([]netlink.Link, error) { return n.listWithLimits(limits) })
		for i, l := range all {
			all[i].MinMTU, all[i].MaxMTU = limits[l.Index].min, limits[l.Index].max
		}
		return err
	})
	return all, err
}

// Link finds a link by name or alternative name, or returns ErrNoLink.
func (h *Host) Link(ns Namespace, name string) (Link, error) {
	return find(ns, "link "+name, func(n *Netns) (netlink.Link, error) { return n.linkWithoutVFs(name) })
}

// LinkByIndex finds a link by index, or returns ErrNoLink.
func (h *Host) LinkByIndex(ns Namespace, index int) (Link, error) {
	return find(ns, fmt.Sprintf("link %d", index), func(n *Netns) (netlink.Link, error) { return n.handle.LinkByIndex(index) })
}

// listWithoutVFs lists links without VF details, which can require slow firmware calls.
func (n *Netns) listWithoutVFs() ([]netlink.Link, error) { return n.listWithLimits(map[int]mtuRange{}) }

// listWithLimits is listWithoutVFs, and adds each link's MTU limits by index.
func (n *Netns) listWithLimits(limits map[int]mtuRange) ([]netlink.Link, error) {
	request, err := n.request(unix.RTM_GETLINK, unix.NLM_F_DUMP, 0)
	if err != nil {
		return nil, err
	}
	answers, err := request.Execute(unix.NETLINK_ROUTE, unix.RTM_NEWLINK)
	if err != nil {
		return nil, err
	}
	all := make([]netlink.Link, len(answers))
	for i, a := range answers {
		if all[i], err = netlink.LinkDeserialize(nil, a); err != nil {
			return nil, err
		}
		if limits[all[i].Attrs().Index], err = parseMTURange(a[unix.SizeofIfInfomsg:]); err != nil {
			return nil, err
		}
	}
	return all, nil
}

type mtuRange struct{ min, max int }

// parseMTURange decodes two attributes that the netlink library skips.
func parseMTURange(attrs []byte) (r mtuRange, err error) {
	err = eachAttr(attrs, func(kind uint16, value []byte) error {
		switch {
		case len(value) != 4:
		case kind == unix.IFLA_MIN_MTU:
			r.min = int(binary.NativeEndian.Uint32(value))
		case kind == unix.IFLA_MAX_MTU:
			r.max = int(binary.NativeEndian.Uint32(value))
		}
		return nil
	})
	return r, err
}

func find(ns Namespace, what string, f func(*Netns) (netlink.Link, error)) (Link, error) {
	var found Link
	err := inside(ns, func(n *Netns) error {
		l, err := f(n)
		if err != nil {
			return fmt.Errorf("find %s: %w", what, noLink(err))
		}
		found, err = n.describe(l)
		return err
	})
	return found, err
}

// noLink maps netlink's missing-link errors to ErrNoLink.
func noLink(err error) error {
	if _, missing := errors.AsType[netlink.LinkNotFoundError](err); missing || errors.Is(err, unix.ENODEV) {
		return ErrNoLink
	}
	return err
}

// describe adds the addresses of one link.
func (n *Netns) describe(l netlink.Link) (Link, error) {
	addrs, err := dump(func() ([]netlink.Addr, error) { return n.handle.AddrList(l, unix.AF_UNSPEC) })
	if err != nil {
		return Link{}, fmt.Errorf("list addresses of %s: %w", l.Attrs().Name, noLink(err))
	}
	return n.toLink(l, addrs), nil
}

// LinkOf finds a PCI function's link, or returns ErrNoLink. A PF with representors has several: LinkOf
// prefers the uplink on the host and the lowest index elsewhere.
func (h *Host) LinkOf(ns Namespace, addr pci.Addr) (Link, error) {
	all, err := h.Links(ns)
	if err != nil {
		return Link{}, err
	}
	var found []Link
	for _, l := range all {
		if l.PCI == addr && addr != "" {
			found = append(found, l)
		}
	}
	if len(found) > 1 && ns.Path == "" {
		names, err := h.Netdevs(addr)
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return Link{}, err
		}
		for _, l := range found {
			if len(names) > 0 && l.Name == names[0] {
				return l, nil
			}
		}
	}
	if len(found) == 0 {
		return Link{}, fmt.Errorf("PCI device %s has no network interface in this namespace: %w", addr, ErrNoLink)
	}
	return found[0], nil
}

// linkWithoutVFs finds a link by name. The library's lookup also requests every VF's
// statistics, which overflow its receive buffer on a PF with hundreds of VFs.
func (n *Netns) linkWithoutVFs(name string) (netlink.Link, error) {
	request, err := n.request(unix.RTM_GETLINK, unix.NLM_F_ACK, 0)
	if err != nil {
		return nil, err
	}
	attr := unix.IFLA_IFNAME
	if len(name) >= unix.IFNAMSIZ {
		attr = unix.IFLA_ALT_IFNAME
	}
	request.AddData(nl.NewRtAttr(attr, nl.ZeroTerminated(name)))
	answers, err := request.Execute(unix.NETLINK_ROUTE, unix.RTM_NEWLINK)
	if err != nil || len(answers) == 0 {
		return nil, cmp.Or(err, ErrNoLink)
	}
	return netlink.LinkDeserialize(nil, answers[0])
}
