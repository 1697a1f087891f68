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
	// Waiting is set while the master or bridge that a repair needs is missing, or the master is down.
	Waiting bool
	// Needed changes whenever a failed repair may have become possible.
	Needed HostLink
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
	if l := host.byName(base.Name); l != nil && base.Index == 0 {
		base.Index = l.Index
	}
	if l := host.byIndex(base.Index); l != nil && base.Name == "" {
		base.Name = l.Name
	}
	return watchedLink{recorded: recorded, base: base}
}

// lossOf returns nil if base is intact. It leaves Sandbox and Attachment unset.
func lossOf(base recordwatch.Base, host hostLinks) *Loss {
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
		loss.Waiting = neededName(base) != ""
	case base.Veth: // a bridge's MTU and carrier follow its ports
		loss.Needed.Index = needed.Index
	default:
		loss.Waiting, loss.Needed = !needed.Up, HostLink{needed.Index, needed.MTU, needed.Running}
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

// message describes a loss and what happens next.
func (w *Watcher) message(l *watchedLink, vm bool) string {
	remedy := "Weft attaches the network again."
	switch needed := neededName(l.base); {
	case vm:
		remedy = "Restart or migrate the VM."
	case !w.opts.Repairs:
		remedy = "Recreate the pod, or enable cni.hotPlug (Helm: upkeep.hotPlug)."
	case l.loss.Waiting:
		remedy = "Weft attaches the network again when " + needed + " is back on the node. To use another link, edit the network and recreate the pod."
	}
	return describe(l.loss.Attachment) + ": the interface is lost, because " + l.loss.Cause + noticed(l.since) + ". " + remedy
}

// noticed makes a loss that recurs a new event, because the recorder drops a repeated message.
func noticed(at time.Time) string {
	return " (noticed at " + at.UTC().Format("2006-01-02T15:04:05.000Z") + ")"
}

func describe(a *record.Attachment) string { return "network " + a.Network + ", interface " + a.IfName }
