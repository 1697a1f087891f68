// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package kerneltest

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"github.com/weftnet/weft/internal/host/kernel"
	"github.com/weftnet/weft/internal/host/pci"
)

// add puts a link into the namespace. It keeps its index unless that is taken there.
func (n *namespace) add(l *link) *link {
	if _, taken := n.links[l.Index]; taken || l.Index == 0 {
		for n.next++; n.links[n.next] != nil; n.next++ {
		}
		l.Index = n.next
	}
	n.links[l.Index] = l
	return l
}

// named finds a link by name or alternative name.
func (n *namespace) named(name string) *link {
	for _, l := range n.links {
		if l.Name == name || slices.Contains(l.AltNames, name) {
			return l
		}
	}
	return nil
}

func (n *namespace) of(addr pci.Addr) *link {
	for _, l := range n.links {
		if l.PCI == addr && addr != "" {
			return l
		}
	}
	return nil
}

// free returns the first unused name with the prefix.
func (n *namespace) free(prefix string, number int) string {
	for ; n.named(prefix+strconv.Itoa(number)) != nil; number++ {
	}
	return prefix + strconv.Itoa(number)
}

// clash fails if a link other than l has the name.
func (n *namespace) clash(name string, l *link) error {
	other := n.named(name)
	if other == nil || other == l {
		return nil
	}
	return &kernel.ClashError{Name: name, AltName: other.Name != name}
}

func (h *Host) namespace(ns kernel.Namespace) (*namespace, error) {
	n, ok := h.namespaces[ns.Path]
	if !ok || ns.ID != 0 && ns.ID != n.id {
		return nil, fmt.Errorf("open network namespace %s: %w", ns.Path, fs.ErrNotExist)
	}
	return n, nil
}

func clone(l *link) kernel.Link {
	c := l.Link
	c.AltNames = slices.Clone(c.AltNames)
	c.MAC = slices.Clone(c.MAC)
	c.Addrs = slices.Clone(c.Addrs)
	c.Uppers = slices.Clone(c.Uppers)
	c.Running = c.Up && !l.noCarrier
	return c
}

// Links fakes the kernel.Host method.
func (h *Host) Links(ns kernel.Namespace) ([]kernel.Link, error) {
	if err := h.call("Links", ns.Path); err != nil {
		return nil, err
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	n, err := h.namespace(ns)
	if err != nil {
		return nil, err
	}
	var all []kernel.Link
	for _, index := range slices.Sorted(maps.Keys(n.links)) {
		all = append(all, clone(n.links[index]))
	}
	return all, nil
}

// Link fakes the kernel.Host method.
func (h *Host) Link(ns kernel.Namespace, name string) (kernel.Link, error) {
	if err := h.call("Link", ns.Path, name); err != nil {
		return kernel.Link{}, err
	}
	return h.find(ns, "link "+name, func(n *namespace) *link { return n.named(name) })
}

// LinkByIndex fakes the kernel.Host method.
func (h *Host) LinkByIndex(ns kernel.Namespace, index int) (kernel.Link, error) {
	if err := h.call("LinkByIndex", ns.Path, strconv.Itoa(index)); err != nil {
		return kernel.Link{}, err
	}
	return h.find(ns, fmt.Sprintf("link %d", index), func(n *namespace) *link { return n.links[index] })
}

// LinkOf fakes the kernel.Host method.
func (h *Host) LinkOf(ns kernel.Namespace, addr pci.Addr) (kernel.Link, error) {
	if err := h.call("LinkOf", ns.Path, string(addr)); err != nil {
		return kernel.Link{}, err
	}
	return h.find(ns, "link of "+string(addr), func(n *namespace) *link { return n.of(addr) })
}

func (h *Host) find(ns kernel.Namespace, what string, f func(*namespace) *link) (kernel.Link, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	n, err := h.namespace(ns)
	if err != nil {
		return kernel.Link{}, err
	}
	if l := f(n); l != nil {
		return clone(l), nil
	}
	return kernel.Link{}, fmt.Errorf("find %s: %w", what, kernel.ErrNoLink)
}

// with changes one link and notifies watchers.
func (h *Host) with(ns kernel.Namespace, index int, f func(*namespace, *link) error) error {
	defer h.notify()
	h.mu.Lock()
	defer h.mu.Unlock()
	n, err := h.namespace(ns)
	if err != nil {
		return err
	}
	l, ok := n.links[index]
	if !ok {
		return fmt.Errorf("find link %d: %w", index, kernel.ErrNoLink)
	}
	return f(n, l)
}

// Move fakes the kernel.Host method.
func (h *Host) Move(from kernel.Namespace, index int, to kernel.Namespace, name string) (kernel.Link, error) {
	if err := h.call("Move", from.Path, to.Path, name); err != nil {
		return kernel.Link{}, err
	}

	var moved kernel.Link
	err := h.with(from, index, func(source *namespace, l *link) error {
		target, err := h.namespace(to)
		if err != nil {
			return err
		}
		if source == target {
			return fmt.Errorf("move link %s: source and target namespace are the same", l.Name)
		}
		if err := validName(name); err != nil {
			return fmt.Errorf("move link %s: %w", l.Name, err)
		}
		for _, n := range append([]string{name}, l.AltNames...) {
			if err := target.clash(n, l); err != nil {
				return fmt.Errorf("move link %s: %w", l.Name, err)
			}
		}

		l.Up = false
		l.Name = name
		l.Addrs = nil
		l.Master = ""
		l.Uppers = nil
		delete(source.links, l.Index)
		target.add(l)
		moved = clone(l)
		return nil
	})
	return moved, err
}

// SetUp fakes the kernel.Host method.
func (h *Host) SetUp(ns kernel.Namespace, index int, up bool) error {
	if err := h.call("SetUp", ns.Path, strconv.Itoa(index), strconv.FormatBool(up)); err != nil {
		return err
	}
	return h.with(ns, index, func(_ *namespace, l *link) error {
		h.setUp(l, up)
		return nil
	})
}

// setUp brings a link up or down. A VF learns the address that its PF set when it comes up.
func (h *Host) setUp(l *link, up bool) {
	if f := h.functions[l.PCI]; f != nil && up && !l.Up && len(f.adminMAC) != 0 && !*f.vf.Trust {
		l.MAC = slices.Clone(f.adminMAC)
	}
	if !up {
		l.Addrs = slices.DeleteFunc(l.Addrs, func(p netip.Prefix) bool { return p.Addr().Is6() })
	}
	l.Up = up
}

// Rename fakes the kernel.Host method.
func (h *Host) Rename(ns kernel.Namespace, index int, name string) error {
	if err := h.call("Rename", ns.Path, strconv.Itoa(index), name); err != nil {
		return err
	}
	return h.with(ns, index, func(n *namespace, l *link) error { return n.rename(l, name) })
}

func (n *namespace) rename(l *link, name string) error {
	if l.Name == name {
		return nil
	}
	err := validName(name)
	if err == nil {
		err = n.clash(name, l)
	}
	if err == nil && slices.Contains(l.AltNames, name) {
		err = &kernel.ClashError{Name: name, AltName: true} // the kernel also rejects a link's own alternative name
	}
	if err != nil {
		return fmt.Errorf("rename link %s: %w", l.Name, err)
	}
	l.Name = name
	return nil
}

func validName(name string) error {
	const most = 15
	if name == "" || len(name) > most || name == "." || name == ".." || strings.ContainsAny(name, "/: \t\n\v\f\r") {
		return fmt.Errorf("name %q: %w", name, syscall.EINVAL)
	}
	return nil
}

// Restore fakes the kernel.Host method.
func (h *Host) Restore(ns kernel.Namespace, index int, want kernel.LinkState) (kernel.Link, error) {
	if err := h.call("Restore", ns.Path, want.Name); err != nil {
		return kernel.Link{}, err
	}
	var restored kernel.Link
	err := h.with(ns, index, func(n *namespace, l *link) error {
		l.Addrs = slices.DeleteFunc(l.Addrs, func(p netip.Prefix) bool { return !kernelAssigned(p) })
		errs := []error{n.restoreNames(l, want)}
		if want.MAC != nil && want.MAC.String() != l.MAC.String() {
			errs = append(errs, h.setMAC(l, want))
		}
		if l.XDP != want.XDP {
			l.XDP = 0
		}
		if want.Flags != nil {
			l.Flags = *want.Flags
		}
		if want.MTU != 0 {
			l.MTU = want.MTU
		}
		h.setUp(l, want.Up)
		restored = clone(l)
		return errors.Join(errs...)
	})
	return restored, err
}

// kernelAssigned reports whether an address is IPv6 link-local.
func kernelAssigned(p netip.Prefix) bool { return p.Addr().Is6() && p.Addr().IsLinkLocalUnicast() }

func (n *namespace) restoreNames(l *link, want kernel.LinkState) error {
	var errs []error
	l.AltNames = slices.DeleteFunc(l.AltNames, func(s string) bool { return !slices.Contains(want.AltNames, s) })
	if want.Name != "" {
		errs = append(errs, n.rename(l, want.Name))
	}
	for _, alt := range want.AltNames {
		if slices.Contains(l.AltNames, alt) {
			continue
		}
		if other := n.named(alt); other != nil {
			errs = append(errs, &kernel.ClashError{Name: alt, AltName: other.Name != alt})
			continue
		}
		l.AltNames = append(l.AltNames, alt)
	}
	slices.Sort(l.AltNames)
	return errors.Join(errs...)
}

// setMAC fails for an untrusted VF that has a different administrative MAC.
func (h *Host) setMAC(l *link, want kernel.LinkState) error {
	f := h.functions[l.PCI]
	if f != nil && f.PF != "" && f.Driver != "mlx5_core" { // mlx5 does not ask its PF
		if len(f.adminMAC) != 0 && !*f.vf.Trust && f.adminMAC.String() != want.MAC.String() {
			return fmt.Errorf("set address %s of %s: %w", want.MAC, l.Name, f.macError())
		}
		f.vf.MAC = slices.Clone(want.MAC)
	}
	l.MAC = slices.Clone(want.MAC)
	return nil
}

// AddDummy fakes the kernel.Host method.
func (h *Host) AddDummy(ns kernel.Namespace, name string) (kernel.Link, error) {
	if err := h.call("AddDummy", ns.Path, name); err != nil {
		return kernel.Link{}, err
	}
	defer h.notify()
	h.mu.Lock()
	defer h.mu.Unlock()
	n, err := h.namespace(ns)
	if err != nil {
		return kernel.Link{}, err
	}
	err = validName(name)
	if err == nil && n.named(name) != nil {
		err = fs.ErrExist
	}
	if err != nil {
		return kernel.Link{}, fmt.Errorf("add dummy %s: %w", name, err)
	}
	l := n.add(&link{Name: name, MTU: 1500, Kind: "dummy"})
	l.MAC = macOf(pci.Addr(fmt.Sprintf("%s %s %d", ns.Path, name, l.Index)))
	return clone(l), nil
}

// Remove fakes the kernel.Host method.
func (h *Host) Remove(ns kernel.Namespace, index int) error {
	if err := h.call("Remove", ns.Path, strconv.Itoa(index)); err != nil {
		return err
	}
	return h.with(ns, index, func(n *namespace, l *link) error {
		if l.Kind == "device" {
			return fmt.Errorf("remove link %s: %w", l.Name, syscall.EOPNOTSUPP)
		}
		delete(n.links, index)
		return nil
	})
}

// NamespaceID fakes the kernel.Host method.
func (h *Host) NamespaceID(path string) (uint64, error) {
	if err := h.call("NamespaceID", path); err != nil {
		return 0, err
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	n, err := h.namespace(kernel.Namespace{Path: path})
	if err != nil {
		return 0, err
	}
	return n.id, nil
}

func byAddr(a, b pci.Function) int { return cmp.Compare(a.Addr, b.Addr) }

// Configure fakes the kernel.Host method. It does not model routes and sysctls.
func (h *Host) Configure(ns kernel.Namespace, index int, c kernel.LinkConfig) error {
	if err := h.call("Configure", ns.Path); err != nil {
		return err
	}
	return h.with(ns, index, func(_ *namespace, l *link) error {
		if c.MAC != nil {
			if err := h.setMAC(l, kernel.LinkState{MAC: c.MAC}); err != nil {
				return err
			}
		}
		l.MTU = cmp.Or(c.MTU, l.MTU)
		h.setUp(l, true)
		for _, addr := range c.Addrs {
			if !slices.Contains(l.Addrs, addr) {
				l.Addrs = append(l.Addrs, addr)
			}
		}
		return nil
	})
}

// CheckSysctl accepts every name that Fail does not reject.
func (h *Host) CheckSysctl(s kernel.Sysctl) error { return h.call("CheckSysctl", s.Name) }
