// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

// Package record interprets the journal records of CNI attachments. It never writes them.
//
// Body is an on-disk format: JSON fields may be added, but never renamed or removed.
//
// A Sandbox includes every attachment whose delegate may have run. Phases are not synced to disk, so
// everything planned before a reboot counts as attempted.
package record

import (
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"github.com/weftnet/weft/internal/cni/plan"
	"github.com/weftnet/weft/internal/host/journal"
	"github.com/weftnet/weft/internal/ipam"
)

// Version is the version of the intent that this package writes.
const Version = 1

// Kind is the journal kind of an attachment record.
const Kind = "attachment"

// Key names the record of a sandbox, by the runtime's ID and its name for the primary interface.
func Key(containerID, ifName string) journal.Key { return journal.Key(containerID + "-" + ifName) }

// Body is the body of an intent. It lets DEL, CHECK and GC work without the API server, the agent or
// the network namespace.
type Body struct {
	Sandbox plan.Sandbox `json:"sandbox"`
	// NetnsID identifies the namespace (device and inode of its file), so that
	// a repeated ADD notices a new namespace under an old path. "" = unknown.
	NetnsID string `json:"netnsID,omitempty"`
	// NetnsUnique is the kernel's namespace ID (Linux 6.18 and later), or 0. Unlike an inode, it is
	// not reused until reboot.
	NetnsUnique uint64 `json:"netnsUnique,omitempty"`
	// Host identifies the mount and network namespaces in which the runtime ran weft-cni, if known.
	// Only there can a sandbox be confirmed as gone.
	Host string `json:"host,omitempty"`
	// ConfName and CNIVersion come from Weft's own CNI configuration.
	ConfName   string `json:"confName"`
	CNIVersion string `json:"cniVersion"`
	// Scratch is the Multus cache directory that the record was imported from, if any. All imported
	// attachments count as attempted, even after a crash before the first phase.
	Scratch string `json:"scratch,omitempty"`
	// Taken holds each attachment's result from Multus or the previous record, or null.
	Taken []json.RawMessage `json:"taken,omitempty"`
	// Displaced holds each attachment's saved default routes, or null.
	Displaced []*Displaced `json:"displaced,omitempty"`
	// Leased holds the addresses that attachments leased in the previous record, by index.
	Leased map[int]*ipam.Result `json:"leased,omitempty"`
	// Links holds the links that attachments created in the previous record, by index.
	Links map[int]*Link `json:"links,omitempty"`
	// Plugged marks a record written by hot-plug. Attachments with a result in Taken already existed.
	// The ADD stays finished whether or not the others succeed.
	Plugged bool `json:"plugged,omitempty"`
	// Adopted marks a sandbox that the runtime attached to the primary network without Weft. A runtime
	// that deletes with its cached configuration, as CRI-O does, sends Weft no DEL for it.
	Adopted bool `json:"adopted,omitempty"`
	// Half holds the indices of attachments that the previous record left incomplete. They must be undone.
	Half []int `json:"half,omitempty"`
	// Repairing names the lost interfaces whose repair has begun and not ended. A link with such a name
	// is Weft's, although Links does not identify it.
	Repairing []string `json:"repairing,omitempty"`
	// Former lists detached attachments, so the agent can remove them from network-status.
	Former []Former  `json:"former,omitempty"`
	Plan   plan.Plan `json:"plan"`
}

// With returns a copy of b that lists these attachments, each in its present state. A record that begins with it needs
// no earlier phases.
func (b Body) With(all []Attachment) Body {
	b.Plan.Attachments = nil
	b.Taken = nil
	b.Displaced = nil
	b.Half = nil
	b.Leased = map[int]*ipam.Result{}
	b.Links = map[int]*Link{}

	for i, a := range all {
		if a.Leased != nil {
			b.Leased[i] = a.Leased
		}
		if a.Link != nil {
			b.Links[i] = a.Link
		}
		if a.Pending() && !a.Done {
			b.Half = append(b.Half, i)
		}
		b.Plan.Attachments = append(b.Plan.Attachments, a.Attachment)
		b.Taken = append(b.Taken, a.Result)
		b.Displaced = append(b.Displaced, a.Displaced)
	}
	return b
}

// Former is an attachment that was detached from a running pod.
type Former struct {
	Network string `json:"network"`
	IfName  string `json:"ifName"`
}

// MaxFormer is the maximum length of Body.Former.
const MaxFormer = 256

// Displaced holds the default routes that an attachment replaced, to restore on hot-unplug.
type Displaced struct {
	// Result is the attachment's own result, if no earlier phase recorded it.
	Result json.RawMessage `json:"result,omitempty"`
	// Defaults holds the routes in a format that package plugin defines. It is empty once they are
	// restored or passed to another attachment.
	Defaults json.RawMessage `json:"defaults,omitempty"`
}

// Link identifies the link that an attachment created, whatever its name is now. It converts to
// kernel.LinkID.
type Link struct {
	Index  int    `json:"index"`
	Kind   string `json:"kind"`
	Lower  int    `json:"lower,omitempty"`
	Device string `json:"device,omitempty"`
}

// Attachment is a planned attachment and its state.
type Attachment struct {
	plan.Attachment
	Attempted bool   // one of its plugins may have run
	Done      bool   // ADD succeeded with Result
	Undone    bool   // DEL succeeded for every plugin
	Result    []byte // the chain's last result, with route edits
	// Displaced holds the default routes it replaced, if known.
	Displaced *Displaced
	// Leased answers the tokens in IPAM. It is nil until the answer is recorded.
	Leased *ipam.Result
	// Link is nil if the plugins created no link named IfName, or if Multus or Weft 0.2.0 or older ran them.
	Link *Link
	// Rejected is set if the plugin at index FailedPlugin refused the ADD or could not be executed.
	// Unavailable is set instead if it asked for a retry or crashed. In both cases, later plugins never ran.
	Rejected     bool
	Unavailable  bool
	FailedPlugin int
}

// AddFailed reports whether one of the attachment's own plugins made its ADD fail.
func (a *Attachment) AddFailed() bool { return a.Rejected || a.Unavailable }

// Pending reports whether the attachment still needs a DEL.
func (a *Attachment) Pending() bool { return a.Attempted && !a.Undone }

// Present reports whether the attachment is part of a finished sandbox. After a hot-plug, that holds
// only from the end of its ADD to the start of its DEL.
func (a *Attachment) Present(plugged bool) bool { return !a.Undone && (a.Done || !plugged) }

// Sandbox is a decoded record.
type Sandbox struct {
	Key         journal.Key
	Boot        string
	FormerBoot  string // see journal.Intent
	Body        Body
	Attachments []Attachment
	// Finished means that ADD succeeded and cleanup has not started.
	Finished bool
	// Deletes counts the DEL calls that began on this record.
	Deletes int
	// Cleanups counts the cleanup attempts of any kind. FirstCleanup is the time of the first.
	Cleanups     int
	FirstCleanup time.Time
	// LastProgress is when the cleanup began, or last removed an attachment.
	LastProgress time.Time
	// NetnsGone means that the runtime has removed the network namespace, and with it every address.
	NetnsGone bool
}

// Decode interprets a record, which must have an intent. boot is the current boot ID.
func Decode(st journal.State, boot string) (*Sandbox, error) {
	if len(st.Intents) == 0 {
		return nil, fmt.Errorf("decode record: no intent")
	}
	in := st.Intents[len(st.Intents)-1]
	s := &Sandbox{Key: in.Key, Boot: in.Boot, FormerBoot: in.FormerBoot}
	if err := json.Unmarshal(in.Body, &s.Body); err != nil {
		return nil, fmt.Errorf("decode record %s: %w", in.Key, err)
	}

	s.Attachments = make([]Attachment, len(s.Body.Plan.Attachments))
	for i, a := range s.Body.Plan.Attachments {
		s.Attachments[i] = Attachment{Attachment: a, Attempted: in.Boot != boot || s.Body.Scratch != "", Leased: s.Body.Leased[i], Link: s.Body.Links[i]}
		if i < len(s.Body.Taken) && len(s.Body.Taken[i]) > 0 && string(s.Body.Taken[i]) != "null" {
			a := &s.Attachments[i]
			a.Attempted = true
			a.Done = true
			a.Result = s.Body.Taken[i]
		}
		if i < len(s.Body.Displaced) {
			s.Attachments[i].Displaced = s.Body.Displaced[i]
		}
	}
	for _, i := range s.Body.Half {
		if i >= 0 && i < len(s.Attachments) {
			s.Attachments[i].Attempted, s.Attachments[i].Done = true, false
		}
	}

	s.Finished = s.Body.Plugged
	for _, p := range st.Phases {
		s.apply(p)
	}
	s.Finished = s.Finished && s.hasResults()
	return s, nil
}

// Undetached returns the networks that still need a DEL, sorted.
func (s *Sandbox) Undetached() (networks []string) {
	for i := range s.Attachments {
		if a := &s.Attachments[i]; a.Pending() {
			networks = append(networks, a.Network)
		}
	}
	slices.Sort(networks)
	return slices.Compact(networks)
}

// hasResults reports whether every present attachment has a result. If not, a "done" record has lost
// lines and its ADD must be redone.
func (s *Sandbox) hasResults() bool {
	for i := range s.Attachments {
		if a := &s.Attachments[i]; a.Present(s.Body.Plugged) && len(a.Result) == 0 {
			return false
		}
	}
	return len(s.Attachments) > 0
}

func (s *Sandbox) apply(p journal.Phase) {
	switch {
	case p.Item == journal.WholeCall && p.Phase == journal.Done:
		s.Finished = true
	case p.Item == journal.WholeCall && p.Phase == journal.Undoing:
		s.Finished = false
		s.Cleanups++
		if s.Cleanups == 1 {
			s.FirstCleanup = p.Time
			s.LastProgress = p.Time
		}
		if string(p.Result) == deleting {
			s.Deletes++
		}
		s.NetnsGone = s.NetnsGone || string(p.Result) == netnsGone
	case p.Item < 0 || p.Item >= len(s.Attachments):
	default:
		s.Attachments[p.Item].apply(p)
		if p.Phase == journal.Undone {
			s.LastProgress = p.Time
		}
	}
}

func (a *Attachment) apply(p journal.Phase) {
	switch p.Phase {
	case journal.Attempting:
		a.Attempted = true
	case journal.Done:
		a.Attempted = true
		a.Done = true
		a.Result = p.Result
		if p.DeviceInfo != nil {
			a.DeviceInfo = p.DeviceInfo
		}
		if l := new(Link); json.Unmarshal(p.Link, l) == nil {
			a.Link = l
		}
	case journal.Undoing:
		a.Done = false
	case journal.Undone:
		a.Undone = true
	case journal.Displacing:
		// Ignore a format from a later version. The checksum rules out corruption.
		var d Displaced
		if json.Unmarshal(p.Result, &d) != nil {
			return
		}
		a.Attempted = true
		a.Displaced = &d
		if len(d.Result) > 0 {
			a.Result = d.Result
		}
	case Allocated:
		if r := new(ipam.Result); json.Unmarshal(p.Result, r) == nil {
			a.Leased = r
		}
	case journal.Started:
		if p.Error != "" {
			a.Unavailable = string(p.Result) == unavailable
			a.Rejected = !a.Unavailable
			a.FailedPlugin = p.Plugin
		}
	}
}

// deleting marks the first phase of a runtime's DEL, so that those calls can be counted.
const deleting = `{"command":"DEL"}`

// UndoPhase returns the phase that starts a cleanup attempt. isDelete distinguishes the runtime's DEL
// from rollback, GC and the sweep.
func UndoPhase(isDelete bool) journal.Phase {
	p := journal.Phase{Phase: journal.Undoing, Item: journal.WholeCall}
	if isDelete {
		p.Result = json.RawMessage(deleting)
	}
	return p
}

const netnsGone = `{"netns":"gone"}`

// NetnsGonePhase replaces UndoPhase in a cleanup that finds the sandbox's namespace removed.
func NetnsGonePhase() journal.Phase {
	return journal.Phase{Phase: journal.Undoing, Item: journal.WholeCall, Result: json.RawMessage(netnsGone)}
}

// RejectedPhase returns the phase that records a plugin's refusal to ADD attachment item. It repeats
// its last "started" phase with the error, so older versions and timing metrics are unaffected.
func RejectedPhase(st journal.State, item, plugin int, err error) journal.Phase {
	last := st.LastStarts()[item]
	return journal.Phase{Phase: journal.Started, Item: item, Plugin: plugin, Group: last.Group, Start: last.Start, Error: err.Error()}
}

const unavailable = `{"plugin":"unavailable"}`

// UnavailablePhase replaces RejectedPhase for a plugin that asked for a retry or crashed.
func UnavailablePhase(st journal.State, item, plugin int, err error) journal.Phase {
	p := RejectedPhase(st, item, plugin, err)
	p.Result = json.RawMessage(unavailable)
	return p
}
