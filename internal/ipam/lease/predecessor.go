// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package lease

import (
	"context"
	"net/netip"
	"slices"
	"time"

	"github.com/weftnet/weft/internal/ipam"
)

// firstListWait is how long the first allocations wait for the list of the node's leases.
// Without that list, a pod does not find its predecessor, and gets another address.
const firstListWait = 3 * time.Second

func (a *Allocator) awaitFirstList(ctx context.Context) {
	const poll = 20 * time.Millisecond
	deadline := a.sched.now().Add(firstListWait)
	for a.listPending.Load() && a.sched.now().Before(deadline) {
		if !a.sched.pause(ctx, poll) {
			return
		}
	}
	a.listPending.Store(false)
}

// inherited returns the address of the assignment's predecessor on its interface, if that is in its range.
func (a *Allocator) inherited(asg *assignment) netip.Addr {
	found := a.holds(func(h *hold) bool {
		usable := h.lease.Spec.Space == asg.request.Space && asg.from.Contains(h.addr)
		return usable && h.holder.Interface == asg.holder.Interface && asg.replaces(h.holder)
	})
	if len(found) == 0 {
		return netip.Addr{}
	}
	return found[0].addr
}

// replaces reports whether holder is a predecessor: an interface of the same pod that is gone, although no record
// shows that. An imported one is gone, because the kubelet stops a pod's sandbox before it starts the next.
func (asg *assignment) replaces(holder Holder) bool {
	if imported := holder.Token == ""; imported {
		return samePod(holder, asg.holder) && holder.Interface == asg.holder.Interface
	}
	return !asg.running && lostInReboot(holder, asg.holder)
}

func samePod(x, y Holder) bool { return x.Pod.UID != "" && x.Pod == y.Pod }

// lostInReboot reports whether the node has lost its journal and has rebooted between two holders of a pod.
//
// Without its record, a sandbox gets no DEL, and its interfaces last as long as any process keeps its namespace. So only
// a reboot proves their end. A claim's token outlives reboots, so only a new request of that claim does.
func lostInReboot(old, current Holder) bool {
	ofSandboxes := old.Container != "" && current.Container != ""
	ofOneClaim := old.Record == current.Record
	related := samePod(old, current) && (ofSandboxes || ofOneClaim)
	return related && old.Journal != current.Journal && ipam.RebootBetween(old.Token, current.Token)
}

// superseded reports whether a holder without a record has a successor that did not take its address, as after an
// edit of the range.
func (a *Allocator) superseded(old Holder) bool {
	successors := a.holds(func(h *hold) bool { return lostInReboot(old, h.holder) })
	return slices.ContainsFunc(successors, func(h *hold) bool {
		v, err := a.check(h.holder, h.addr)
		return err == nil && v == used
	})
}

// yields reports whether the assignment may take addr from holder. It may if that is on this node, and is the
// assignment's own, unused or its predecessor.
func (a *Allocator) yields(holder Holder, asg *assignment, addr netip.Addr) bool {
	if holder.Node != a.cfg.Node {
		return false
	}
	if holder.Token == asg.holder.Token {
		return true
	}

	v, err := a.check(holder, addr)
	if err != nil {
		return false
	}
	return v == unused || (v == unproven && asg.replaces(holder))
}
