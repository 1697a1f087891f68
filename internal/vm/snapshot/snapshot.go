// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

// Package snapshot merges a VM's sources into a VM, the view that the agent, its debug socket and
// the CLI share, and compares it with the VMI's status.
//
// The package does no I/O. Scripts read VM's JSON form, whose lists are never null.
package snapshot

import (
	"slices"
	"time"

	"github.com/weftnet/weft/internal/errtext"
	"github.com/weftnet/weft/internal/vm/source"
	"github.com/weftnet/weft/vmistatus"
)

// VM is one virtual machine.
type VM struct {
	Namespace string `json:"namespace,omitempty"`
	Name      string `json:"name"`
	UID       string `json:"uid,omitempty"`
	// Node is the node that runs the VM.
	Node string `json:"node,omitempty"`
	// Pod is the name of the launcher pod, if there is one.
	Pod string `json:"pod,omitempty"`
	// State is running, paused, off or unknown.
	State string `json:"state"`
	// Agent is the guest agent's state: connected, silent, disconnected or unknown.
	Agent string `json:"agent"`
	// Fault says why libvirt cannot be read. The other fields then hold the last known values.
	Fault string `json:"fault,omitempty"`
	// Read and GuestRead are the times of the last replies from libvirt and the guest agent.
	Read      time.Time `json:"read,omitzero"`
	GuestRead time.Time `json:"guestRead,omitzero"`

	// Interfaces is the merged status.
	Interfaces []Interface `json:"interfaces"`
	// Warnings come from the merge.
	Warnings []vmistatus.Warning `json:"warnings"`
	// Differs lists the lasting Conflicts between the VMI's status and Interfaces.
	Differs []string `json:"differs"`
	// Notes lists all Differences, including recent and harmless ones.
	Notes []string `json:"notes,omitempty"`
	// Written is the time of this agent's last write for the VMI.
	Written time.Time `json:"written,omitzero"`
}

// Interface is a status entry with the origin of each value.
type Interface struct {
	vmistatus.Interface
	Values   []vmistatus.Value `json:"values"`
	Rejected []vmistatus.Value `json:"rejected"`
	// Observed is not part of the entry, so it is never published or compared with the VMI's status.
	Observed []string `json:"observedAddresses,omitempty"`
}

// Compute merges in with the domain in s. It returns id with the result filled in, and the plain
// status entries.
func Compute(id VM, in vmistatus.Input, s source.Snapshot) (VM, []vmistatus.Interface) {
	in.Domain = s.Domain
	in.Explain = true
	result := vmistatus.Merge(in)
	m := id
	m.State = s.State.String()
	m.Agent = agent(s)
	m.Read = s.At
	m.GuestRead = s.GuestAt
	if s.Err != nil {
		m.Fault = clip(s.Err.Error())
	} else if s.Domain != nil && s.Domain.Err != nil {
		m.Fault = clip(s.Domain.Err.Error())
	}
	m.Interfaces = make([]Interface, len(result.Interfaces))
	for i, e := range result.Interfaces {
		m.Interfaces[i] = Interface{Interface: e, Values: list(result.Values(i)), Rejected: list(result.RejectedValues(i))}
	}
	m.Warnings = list(result.Warnings)
	m.Differs = []string{}
	return m, result.Interfaces
}

func list[T any](all []T) []T {
	if all == nil {
		return []T{}
	}
	return all
}

func agent(s source.Snapshot) string {
	if s.Domain == nil {
		return "unknown"
	}
	switch s.Domain.Agent {
	case vmistatus.AgentConnected:
		return "connected"
	case vmistatus.AgentSilent:
		return "silent"
	case vmistatus.AgentDisconnected:
		return "disconnected"
	default:
		return "unknown"
	}
}

// Entries returns the interfaces without their explanations.
func (m *VM) Entries() []vmistatus.Interface {
	return convert(m.Interfaces, func(i Interface) vmistatus.Interface { return i.Interface })
}

// Problems returns the warnings that need attention. Exceeding the guest-only limit does not,
// because any guest that runs containers does.
func (m *VM) Problems() []vmistatus.Warning {
	return slices.DeleteFunc(slices.Clone(m.Warnings), func(w vmistatus.Warning) bool { return w.Code == vmistatus.GuestOnlyLimit })
}

// clip bounds a message that may quote untrusted input.
func clip(s string) string { return errtext.Truncate(s, 512, "") }

func convert[From, To any](from []From, f func(From) To) []To {
	to := make([]To, len(from))
	for i := range from {
		to[i] = f(from[i])
	}
	return to
}
