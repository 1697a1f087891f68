// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

// Package linkhealth reports pods whose master or bridge exists but carries no traffic.
//
// Events are all that a namespace's users can see of a node. A fault is therefore emitted at every
// check, which the recorder reduces to once per rest.EventWindow, and its end is emitted too.
package linkhealth

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/weftnet/weft/internal/cni/node/recordwatch"
	"github.com/weftnet/weft/internal/cni/planner"
	"github.com/weftnet/weft/internal/host/kernel"
	"github.com/weftnet/weft/internal/host/proc"
	"github.com/weftnet/weft/internal/wake"
)

// interval also keeps a fault and its end apart, since events have timestamps in whole seconds.
const interval = 5 * time.Second

// Monitor checks the host links of attached networks. Set its exported fields before Run.
type Monitor struct {
	Sandboxes func() []*recordwatch.Sandbox
	Emit      func(planner.PodRef, planner.Event)
	Log       *slog.Logger

	netns string // the start of record.Body.Host for the sandboxes whose links the agent can see
	state atomic.Pointer[State]
}

// State is the result of one check. Callers must not modify it.
type State struct {
	// Bridges says for each bridge of the node whether it has an uplink.
	Bridges map[string]bool
	// Down describes the link that is down for each affected network.
	Down map[string]string

	faults map[podInterface]fault
}

type podInterface struct{ podUID, name string }

type fault struct {
	reason, text, remedy string
	since                time.Time
}

// State returns the last result, which is empty if the links are unknown.
func (m *Monitor) State() State {
	if s := m.state.Load(); s != nil {
		return *s
	}
	return State{}
}

// Fault says why the host link of a pod's interface is down and what to do, or returns "".
func (m *Monitor) Fault(podUID, ifName string) string {
	if f := m.State().faults[podInterface{podUID, ifName}]; f.reason == planner.ReasonLinkDown {
		return f.text + "; " + f.remedy
	}
	return ""
}

// Run checks the links until ctx ends.
func (m *Monitor) Run(ctx context.Context) error {
	m.netns = proc.OwnNetworkPrefix()
	for {
		if links, err := kernel.HostLinks(); err != nil {
			m.Log.WarnContext(ctx, "cannot check whether the host's links are up; retrying", "error", err)
		} else {
			m.check(links, time.Now())
		}
		if !wake.Pause(ctx, interval) {
			return nil
		}
	}
}

func (m *Monitor) check(links []kernel.Link, now time.Time) {
	h := newHost(links)
	next := &State{Bridges: map[string]bool{}, Down: map[string]string{}, faults: map[podInterface]fault{}}
	for _, l := range links {
		if l.Kind == "bridge" {
			next.Bridges[l.Name] = len(h.uplinks[l.Name]) > 0
		}
	}
	// A fault stays while its link or interface is missing, so that its end is still reported.
	maps.Copy(next.faults, m.State().faults)
	pods := map[string]bool{}
	for _, s := range m.Sandboxes() {
		if s.Dead || s.PodName == "" || !strings.HasPrefix(s.Body.Host, m.netns) {
			continue
		}
		pods[s.PodUID] = true
		for i := range s.Bases {
			m.checkInterface(h, s, i, next, now)
		}
	}
	maps.DeleteFunc(next.faults, func(key podInterface, _ fault) bool { return !pods[key.podUID] })
	m.state.Store(next)
}

func (m *Monitor) checkInterface(h host, s *recordwatch.Sandbox, i int, next *State, now time.Time) {
	a := &s.Attachments[i]
	link, ok := h.find(s.Bases[i])
	if !ok || !a.Present(s.Body.Plugged) {
		return
	}
	var f fault
	if base := s.Bases[i]; !base.Veth || base.Bridge != "" {
		f = h.inspect(link, base.Bridge != "")
	}
	if base := s.Bases[i]; f.reason == "" && base.Veth {
		f = h.inspectVeth(base)
	}
	key := podInterface{s.PodUID, a.IfName}
	was := next.faults[key]
	// The time makes a fault that returns a new event rather than a repeat.
	emit := func(reason, text string, since time.Time, rest string) {
		m.Emit(planner.PodRef{Namespace: s.PodNamespace, Name: s.PodName, UID: s.PodUID}, planner.Event{
			Reason: reason, Message: fmt.Sprintf("network %s, interface %s: %s (noticed at %s)%s", a.Network, a.IfName, text, since.UTC().Format(time.RFC3339), rest),
		})
	}
	if f.reason == "" {
		if was.reason != "" {
			emit(planner.ReasonLinkUp, "the node's link "+link.Name+" works again", now, "")
			delete(next.faults, key)
		}
		return
	}
	if f.since = now; was.text == f.text {
		f.since = was.since
	}
	next.faults[key] = f
	if f.reason == planner.ReasonLinkDown {
		next.Down[a.Network] = f.text + "; " + f.remedy
	}
	emit(f.reason, f.text, f.since, "; "+f.remedy)
}

// host indexes the node's links.
type host struct {
	byName  map[string]kernel.Link
	byIndex map[int]kernel.Link
	uplinks map[string][]kernel.Link // by bridge
}

func newHost(links []kernel.Link) host {
	h := host{map[string]kernel.Link{}, map[int]kernel.Link{}, map[string][]kernel.Link{}}
	for _, l := range links {
		h.byIndex[l.Index], h.byName[l.Name] = l, l
		for _, name := range l.AltNames {
			h.byName[name] = l
		}
		// The bridge plugin names a pod's port vethXXXXXXXX. Another veth may lead to another bridge.
		if isPod := l.Kind == "veth" && strings.HasPrefix(l.Name, "veth") && len(l.Name) == len("vethXXXXXXXX"); l.Master != "" && !isPod {
			h.uplinks[l.Master] = append(h.uplinks[l.Master], l)
		}
	}
	return h
}

// find returns the bridge or master of an interface.
func (h host) find(b recordwatch.Base) (link kernel.Link, ok bool) {
	switch {
	case b.Bridge != "":
		link, ok = h.byName[b.Bridge]
	case b.Index != 0:
		link, ok = h.byIndex[b.Index]
	default:
		link, ok = h.byName[b.Name]
	}
	return link, ok
}

// inspectVeth returns the fault of the host's end of a veth. It has no carrier if the pod has set its
// own end down, which is not a fault.
func (h host) inspectVeth(b recordwatch.Base) fault {
	veth, ok := h.byName[b.Name]
	name, bridge := "the node's link "+veth.Name, h.byName[b.Bridge].Name
	switch {
	case !ok:
	case bridge != "" && veth.Master != "" && veth.Master != bridge:
		return fault{
			reason: planner.ReasonLinkDown, text: name + " is a port of " + veth.Master + " instead of bridge " + bridge,
			remedy: "on the node, run: ip link set " + veth.Name + " master " + bridge,
		}
	case !veth.Up:
		return fault{reason: planner.ReasonLinkDown, text: name + " is down", remedy: "on the node, run: ip link set " + veth.Name + " up"}
	}
	return fault{}
}

// inspect returns the fault of a master or bridge, or the zero value.
func (h host) inspect(link kernel.Link, bridged bool) fault {
	name, uplinks := "the node's link "+link.Name, h.uplinks[link.Name]
	if bridged && link.Up {
		if len(uplinks) == 0 || slices.ContainsFunc(uplinks, func(l kernel.Link) bool { return l.Running }) {
			return fault{}
		}
		name, link = "the uplink "+uplinks[0].Name+" of the node's bridge "+link.Name, uplinks[0]
	}
	switch {
	case !link.Up:
		return fault{reason: planner.ReasonLinkDown, text: name + " is down", remedy: "on the node, run: ip link set " + link.Name + " up"}
	case !link.Running:
		return fault{reason: planner.ReasonLinkDown, text: name + " has no carrier", remedy: "check its cable and switch port, or the links below it"}
	}
	return fault{}
}
