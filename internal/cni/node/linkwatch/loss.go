// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package linkwatch

import (
	"cmp"
	"slices"
	"strconv"
	"time"

	"github.com/weftnet/weft/internal/cni/node/recordwatch"
	"github.com/weftnet/weft/internal/cni/record"
	"github.com/weftnet/weft/internal/host/kernel"
)

// Loss is an interface that the kernel has deleted, or whose veth has left its bridge.
type Loss struct {
	Sandbox    *recordwatch.Sandbox
	Attachment *record.Attachment
	Cause      string
	Unbridged  bool // the veth still exists
	// Repairable is set if Weft may attach the network again, and the host link for that is ready.
	Repairable bool
	// Needed changes whenever a failed repair may have become possible.
	Needed HostLink

	waiting bool // the master or bridge is missing, or the master is down
}

// HostLink is the part of a host link's state on which a plugin's success depends.
type HostLink struct {
	Index, MTU int
	Running    bool
}

// hostLinks is one listing of the host's links.
type hostLinks []kernel.Link

func (h hostLinks) find(match func(l *kernel.Link) bool) *kernel.Link {
	for i := range h {
		if match(&h[i]) {
			return &h[i]
		}
	}
	return nil
}

func (h hostLinks) byIndex(index int) *kernel.Link {
	return h.find(func(l *kernel.Link) bool { return l.Index == index })
}

func (h hostLinks) byName(name string) *kernel.Link {
	return h.find(func(l *kernel.Link) bool { return l.Name == name || slices.Contains(l.AltNames, name) })
}

// watchedLink is the state of one pod interface. It is immutable once published.
type watchedLink struct {
	recorded recordwatch.Base
	// base is recorded, with a missing index or name taken from the first listing. Only a repair, which
	// changes the record, replaces it.
	base      recordwatch.Base
	loss      *Loss
	since     time.Time // when the loss was noticed
	announced time.Time // of the last event about the loss
}

func newWatchedLink(recorded recordwatch.Base, host hostLinks) watchedLink {
	base := recorded
	if host.isOuter(base) {
		return watchedLink{recorded: recorded}
	}
	if l := host.byName(base.Name); l != nil && base.Index == 0 {
		base.Index = l.Index
	}
	if l := host.byIndex(base.Index); l != nil && base.Name == "" {
		base.Name = l.Name
	}
	return watchedLink{recorded: recorded, base: base}
}

// isOuter reports whether a recorded index is that of a link outside the node, because the master is
// itself a macvlan or ipvlan of that link. The pod's link then does not depend on the master.
func (h hostLinks) isOuter(base recordwatch.Base) bool {
	if base.Veth || base.Index == 0 {
		return false
	}
	if master := h.byName(base.Name); master != nil {
		return master.OuterLower == base.Index
	}
	return h.find(func(l *kernel.Link) bool { return l.OuterLower == base.Index }) != nil
}

// lossOf returns nil if base is intact. It leaves Sandbox and Attachment unset.
func lossOf(base recordwatch.Base, host hostLinks) *Loss {
	if base.Index == 0 && base.Name == "" {
		return nil
	}
	name := cmp.Or(base.Name, "with index "+strconv.Itoa(base.Index))
	loss := &Loss{Cause: "its host link " + name + " was deleted"}
	if l := host.byIndex(base.Index); l != nil {
		if base.Bridge == "" || l.Master != "" {
			return nil
		}
		loss.Cause, loss.Unbridged = "its host link "+name+" is no longer a port of bridge "+base.Bridge, true
	}
	switch needed := host.byName(neededName(base)); {
	case needed == nil:
		// The bridge plugin would create the bridge itself, without an uplink.
		loss.waiting = neededName(base) != ""
	case base.Veth: // a bridge's MTU and carrier follow its ports
		loss.Needed.Index = needed.Index
	default:
		loss.waiting, loss.Needed = !needed.Up, HostLink{needed.Index, needed.MTU, needed.Running}
	}
	return loss
}

// neededName returns the host link without which the interface cannot be created again, or "".
func neededName(base recordwatch.Base) string {
	if base.Veth {
		return base.Bridge
	}
	return base.Name
}

// manualRemedy returns what the user must do about a loss, or "" if Weft repairs it. The kernel deletes
// what a pod has built on a link together with that link, so a repair cannot tell whether it is complete.
func (w *Watcher) manualRemedy(base recordwatch.Base, pod Pod) string {
	switch {
	case pod.VM: // a new link would not be connected to the VM, and would answer for its address
		return "Restart or migrate the VM."
	case base.Stacked:
		return "Recreate the pod. Weft does not restore networks that are built on each other."
	case pod.NetAdmin:
		return "Recreate the pod. Weft does not restore the interfaces of a pod that is privileged or has NET_ADMIN, because it may have built on them."
	case !w.opts.Repairs:
		return "Recreate the pod, or enable cni.hotPlug (Helm: upkeep.hotPlug)."
	}
	return ""
}

// message describes a loss and what happens next.
func (l *watchedLink) message(remedy string) string {
	switch {
	case remedy != "":
	case l.loss.waiting:
		remedy = "Weft attaches the network again when " + neededName(l.base) + " is back on the node. To use another link, edit the network and recreate the pod."
	default:
		remedy = "Weft attaches the network again."
	}
	return describe(l.loss.Attachment) + ": the interface is lost, because " + l.loss.Cause + noticed(l.since) + ". " + remedy
}

// noticed makes a loss that recurs a new event, because the recorder drops a repeated message.
func noticed(at time.Time) string {
	return " (noticed at " + at.UTC().Format("2006-01-02T15:04:05.000Z") + ")"
}

func describe(a *record.Attachment) string { return "network " + a.Network + ", interface " + a.IfName }
