// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package sriov

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/weftnet/weft/internal/host/kernel"
	"github.com/weftnet/weft/internal/host/pci"
	"github.com/weftnet/weft/internal/wake"
)

// udev replaces the name and the random MAC address of a new VF. A claim must not save the earlier ones: its status
// would report them, and udev keeps what Free restores. The agent cannot read udev's database, so this file infers
// udev's progress from the links.

// slowUdev limits the wait on a node that evidently runs udev.
const slowUdev = time.Minute

// creation is Weft's last write that created VFs on a PF.
type creation struct {
	running bool
	ended   time.Time
}

// within reports whether the write is running, or ended less than d ago.
func (c creation) within(d time.Duration) bool { return c.running || time.Since(c.ended) < d }

func (m *Manager) setCreation(pf pci.Addr, c creation) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.creations[pf] = c
}

func (m *Manager) creation(pf pci.Addr) creation {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.creations[pf]
}

func hasKernelName(link kernel.Link) bool { return strings.TrimRight(link.Name, "0123456789") == "eth" }

// awaitsUdev reports whether udev may be about to change the link of a VF that Weft has just created.
func (m *Manager) awaitsUdev(vf, pf kernel.Link) bool {
	created := m.creation(pf.PCI)
	switch {
	case !hasKernelName(vf):
		return false
	case len(pf.AltNames) > 0 && len(vf.AltNames) == 0: // this udev gives an alternative name to a link that it does not rename
		return created.within(slowUdev)
	case !hasKernelName(pf): // but the VF's name may be too long, or another program may have named the PF
		return created.within(settleFor)
	default: // with net.ifnames=0, udev may still replace the MAC address, which it does before it adds names
		return created.within(settleFor) && len(vf.AltNames) == 0 && !m.conf.Kernel.MACWasSet(vf.Name)
	}
}

// withholdForUdev adds the VFs that await udev to held, because the kubelet repeats a failed Prepare only after a minute.
func (m *Manager) withholdForUdev(inv inventory, held map[pci.Addr]bool) {
	for pf, vfs := range inv.vfs {
		for _, vf := range vfs {
			link := inv.links[vf.Addr]
			link.Name = first(vf.Netdevs) // the name that would be published, which was read earlier
			if m.awaitsUdev(link, inv.links[pf]) {
				held[vf.Addr] = true
			}
		}
	}
}

// udevDeadlines returns the times at which awaitsUdev can change without an event.
func (m *Manager) udevDeadlines() (all []time.Time) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, c := range m.creations {
		all = append(all, c.ended.Add(settleFor), c.ended.Add(slowUdev))
	}
	return all
}

// settledFunction reads a VF once udev is done with it. Only a claim that was allocated before its VF was created has
// to wait, as after a reboot.
func (m *Manager) settledFunction(addr pci.Addr) (pci.Function, error) {
	ctx, cancel := context.WithTimeout(context.Background(), settleFor+time.Second)
	defer cancel()
	for {
		f, err := m.function(addr)
		if err != nil || m.settled(f) {
			return f, err
		}
		if !wake.Pause(ctx, 100*time.Millisecond) {
			return f, fmt.Errorf("VF %s is temporarily unavailable: it is new, and udev has not named it yet", addr)
		}
	}
}

func (m *Manager) settled(f pci.Function) bool {
	created := m.creation(f.PF)
	if isVFIO(f.Driver) || !created.within(slowUdev) {
		return true
	}
	vf, err := m.conf.Kernel.LinkOf(kernel.Namespace{}, f.Addr)
	if err != nil {
		return !created.within(settleFor) // the link could appear, with the kernel's name, before Inspect reads it
	}
	pf, err := m.conf.Kernel.LinkOf(kernel.Namespace{}, f.PF)
	return err != nil || !m.awaitsUdev(vf, pf)
}
