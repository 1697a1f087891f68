// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package linkwatch

import (
	"cmp"
	"context"
	"fmt"
	"strconv"
	"time"

	"github.com/weftnet/weft/internal/agent/cni/recordwatch"
	"github.com/weftnet/weft/internal/cause"
	"github.com/weftnet/weft/internal/cni/planner"
	"github.com/weftnet/weft/internal/errtext"
)

// repeatLoss renews a loss's event before the API server drops it, by default after an hour.
const repeatLoss = 30 * time.Minute

// Loss is an interface that the kernel has deleted, or whose veth has left its bridge.
type Loss struct {
	Interface
	Cause     string
	Unbridged bool // the veth still exists
	// Repairable is set if Weft may attach the network again, and the host link for that is ready.
	Repairable bool
	// Needed changes whenever a failed repair may have become possible.
	Needed HostLink

	awaited string // the master or bridge, while it is missing or the master is down
}

func (l Loss) String() string { return "the interface is lost, because " + l.Cause }

// HostLink is the part of a host link's state on which a plugin's success depends.
type HostLink struct {
	Index, MTU int
	Running    bool
}

// watchedLink is the state of one pod interface.
type watchedLink struct {
	// base is recorded, as the first check resolved it. Only a repair, which changes the record, replaces it.
	recorded, base recordwatch.Base
	loss           Loss
	since, emitted time.Time // when the loss was noticed, and its last event
	// primaryLoss is why a primary interface is gone. That is reported as a fault, because a Loss would
	// remove the interface from network-status and start a repair.
	primaryLoss string
}

func (l *watchedLink) isLost() bool { return l.loss.Cause != "" }

// checkLoss adds an interface to next.
func (w *Watcher) checkLoss(ctx context.Context, i Interface, recorded recordwatch.Base, h host, next *State) watchedLink {
	l := w.State().links[i.ID()]
	wasLost := l.isLost()
	if l.recorded != recorded {
		l = watchedLink{recorded: recorded, base: h.resolve(recorded)}
	}

	loss := h.lossOf(l.base)
	confirmedBefore := l.isLost() || l.primaryLoss != ""
	gone := loss.Cause != "" && !w.opts.IgnoreLosses && (confirmedBefore || w.confirm(ctx, i, recorded))

	switch {
	case recorded.Primary && gone:
		l.primaryLoss = loss.Cause
	case recorded.Primary:
		l.primaryLoss = ""
	case gone:
		loss.Interface = i
		l.since = cmp.Or(l.since, time.Now())
		l.loss = loss
		w.reportLoss(&l, next)
		next.Losses = append(next.Losses, l.loss)
	case loss.Cause == "" && wasLost:
		l = watchedLink{recorded: recorded, base: l.base}
		w.emit(i, i.Event(planner.ReasonRestored, "the interface is back"+noticed(time.Now()), cause.Detail{}))
	}
	next.links[i.ID()] = l
	return l
}

// lossOf returns the zero value if base is intact or unknown.
func (h host) lossOf(base recordwatch.Base) Loss {
	link := h.byIndex[base.Index]
	if base == (recordwatch.Base{}) || (link != nil && (base.Bridge == "" || link.MasterIndex != 0)) {
		return Loss{}
	}
	name := "its host link " + cmp.Or(base.Name, "with index "+strconv.Itoa(base.Index))
	loss := Loss{Cause: name + " was deleted"}
	if link != nil {
		loss.Cause = name + " is no longer a port of bridge " + base.Bridge
		loss.Unbridged = true
	}
	if base.Veth {
		if bridge := h.byName[base.Bridge]; bridge != nil {
			loss.Needed.Index = bridge.Index // a bridge's MTU and carrier follow its ports
		} else {
			loss.awaited = base.Bridge // the bridge plugin would create the bridge itself, without an uplink
		}
	} else if master := h.byName[base.Name]; master != nil && master.Up {
		loss.Needed = HostLink{master.Index, master.MTU, master.Running}
	} else {
		loss.awaited = base.Name
	}
	return loss
}

// confirm reports whether the record still has the attachment. weft-cni records that it is undoing one
// before it deletes the link.
func (w *Watcher) confirm(ctx context.Context, i Interface, recorded recordwatch.Base) bool {
	s, err := w.opts.Records.Refresh(ctx, i.Sandbox.Key)
	if err != nil || s == nil {
		return false
	}
	for n := range s.Bases {
		if a := &s.Attachments[n]; s.Bases[n] == recorded && a.IfName == i.Attachment.IfName && a.Present(s.Body.Plugged) {
			return true
		}
	}
	return false
}

// reportLoss counts the loss of a running pod, decides whether Weft repairs it, and emits its event.
func (w *Watcher) reportLoss(l *watchedLink, next *State) {
	pod, running := w.opts.Running(l.loss.Sandbox.Pod())
	if !running {
		return
	}

	var remedy string
	switch {
	case pod.VM: // a new link would not be connected to the VM, and would answer for its address
		remedy = cause.RemedyRestartVM
	case l.recorded.Stacked:
		remedy = cause.RemedyStacked
	case l.recorded.Unrepairable != "":
		remedy = fmt.Sprintf(cause.RemedyPlugin, errtext.Word(l.recorded.Unrepairable, "PLUGIN"))
	case pod.NetAdmin: // what a pod has built on a link goes with it, so a repair cannot tell whether it is complete
		remedy = cause.RemedyNetAdmin
	case !w.opts.Repairs:
		remedy = cause.RemedyHotPlug
	case l.loss.awaited != "":
		remedy = fmt.Sprintf(cause.RemedyAwaitLink, errtext.Word(l.loss.awaited, "LINK"))
	default:
		remedy = cause.RemedyAwait
		l.loss.Repairable = true
	}

	next.lost++
	if l.emitted.IsZero() {
		next.total++
	}
	if time.Since(l.emitted) >= repeatLoss {
		l.emitted = time.Now()
		detail := cause.Detail{Cause: cause.InterfaceLost, Remedy: remedy}
		w.emit(l.loss.Interface, l.loss.Event(planner.ReasonLost, l.loss.String()+noticed(l.since)+". "+remedy, detail))
	}
}

func (w *Watcher) emit(i Interface, e planner.Event) {
	w.log.Info("the state of a pod's interface changed", "pod", i.Sandbox.PodNamespace+"/"+i.Sandbox.PodName, "reason", e.Message)
	w.opts.Emit(i.Sandbox.Pod(), e)
}
