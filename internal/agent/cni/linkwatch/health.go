// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package linkwatch

import (
	"fmt"
	"slices"
	"time"

	"github.com/weftnet/weft/internal/agent/cni/recordwatch"
	"github.com/weftnet/weft/internal/cause"
	"github.com/weftnet/weft/internal/cni/planner"
	"github.com/weftnet/weft/internal/errtext"
	"github.com/weftnet/weft/internal/host/kernel"
)

const (
	// settleTime is how long a fault or its end must last to be reported. The kernel notifies carrier up
	// to a second late, and the order of events is known only to a second.
	settleTime = 2 * time.Second
	// repeatFault is far below rest.EventWindow, so that the recorder creates the event in every window.
	repeatFault = resyncInterval / 2
)

// fault is a host link that carries no traffic. The zero value means that there is none.
type fault struct {
	text, remedy string
	podOnly      bool // the network may work for other pods, and the pod may have caused the fault
}

func (f fault) String() string {
	if f == (fault{}) {
		return ""
	}
	return f.text + "; " + f.remedy
}

// podInterface outlasts a sandbox, as the pod's events do.
type podInterface struct{ podUID, name string }

// health is the state of an interface that has a fault, or has just had one.
type health struct {
	seen, reported fault
	since, emitted time.Time // when seen began, and the last event about it
}

// checkHealth adds the current fault of an interface to next. link is its master or veth.
func (w *Watcher) checkHealth(i Interface, f fault, link string, next *State) {
	key := podInterface{i.Sandbox.PodUID, i.Attachment.IfName}
	h := next.health[key]
	if f != h.seen {
		h = health{seen: f, reported: h.reported, since: time.Now()}
	}
	switch {
	case f != h.reported && time.Since(h.since) < settleTime:
		next.settling = true
	case f == (fault{}):
		if f != h.reported {
			w.emit(i, i.Event(planner.ReasonLinkUp, "the node's link "+link+" works again"+noticed(h.since), cause.Detail{}))
		}
		delete(next.health, key)
		return
	case time.Since(h.emitted) >= repeatFault:
		h.reported = f
		h.emitted = time.Now()
		detail := cause.Detail{Cause: cause.HostLinkDown, Remedy: f.remedy}
		w.opts.Emit(i.Sandbox.Pod(), i.Event(planner.ReasonLinkDown, f.text+noticed(h.since)+"; "+f.remedy, detail))
	}
	next.health[key] = h
	if h.reported != (fault{}) && !h.reported.podOnly {
		next.Down[i.Attachment.Network] = h.reported.String()
	}
}

// inspect returns the fault of an interface whose master or veth is link.
func (h host) inspect(link *kernel.HostLink, base recordwatch.Base) fault {
	name := "the node's link " + link.Name
	// A veth has no carrier if the pod has set its own end down, which is not a fault.
	if !base.Veth || !link.Up {
		return stateOf(name, link)
	}
	bridge := h.byIndex[link.MasterIndex]
	if bridge == nil || base.Bridge == "" {
		return fault{}
	}
	switch want, uplinks := h.byName[base.Bridge], h.uplinks[bridge.Index]; {
	case want != nil && want != bridge:
		remedy := fmt.Sprintf(cause.RemedyRejoin, errtext.Word(link.Name, "LINK"), errtext.Word(want.Name, "BRIDGE"))
		return fault{text: name + " is a port of " + bridge.Name + " instead of bridge " + want.Name, remedy: remedy}
	case !bridge.Up:
		return stateOf("the node's link "+bridge.Name, bridge)
	case len(uplinks) > 0 && !slices.ContainsFunc(uplinks, func(l *kernel.HostLink) bool { return l.Running }):
		first := slices.MinFunc(uplinks, func(a, b *kernel.HostLink) int { return a.Index - b.Index })
		return stateOf("the uplink "+first.Name+" of the node's bridge "+bridge.Name, first)
	}
	return fault{}
}

func stateOf(name string, link *kernel.HostLink) fault {
	switch {
	case !link.Up:
		return fault{text: name + " is down", remedy: fmt.Sprintf(cause.RemedyLinkUp, errtext.Word(link.Name, "LINK"))}
	case !link.Running:
		return fault{text: name + " has no carrier", remedy: cause.RemedyCable}
	}
	return fault{}
}
