// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

// Package snapshot merges a VM's sources into a Machine, the view that the agent, its debug socket and
// the CLI share, and compares it with the VMI's status.
//
// The package does no I/O. Machine's JSON is a stable format: fields are only added, and lists are
// never null.
package snapshot

import (
	"fmt"
	"time"

	"github.com/weftnet/weft/internal/vm/source"
	"github.com/weftnet/weft/vmistatus"
)

// Machine is one virtual machine.
type Machine struct {
	Namespace string `json:"namespace,omitempty"`
	Name      string `json:"name"`
	UID       string `json:"uid,omitempty"`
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
	// Differs says in what the status that is written is not so; empty also where none is known.
	Differs []string `json:"differs"`
	// Written is the time of this agent's last write for the VMI.
	Written time.Time `json:"written,omitzero"`
}

// Interface is a status entry with the origin of each value.
type Interface struct {
	vmistatus.Interface
	Values   []vmistatus.Value `json:"values"`
	Rejected []vmistatus.Value `json:"rejected"`
}

// Compute merges in with the domain in s. It returns id with the result filled in, and the plain
// status entries.
func Compute(id Machine, in vmistatus.Input, s source.Snapshot) (Machine, []vmistatus.Interface) {
	in.Domain, in.Explain = s.Domain, true
	result := vmistatus.Merge(in)
	m := id
	m.State, m.Agent, m.Read, m.GuestRead = s.State.String(), agent(s), s.At, s.GuestAt
	if s.Err != nil {
		m.Fault = s.Err.Error()
	}
	m.Interfaces = make([]Interface, len(result.Interfaces))
	for i, e := range result.Interfaces {
		m.Interfaces[i] = Interface{Interface: e, Values: list(result.Values(i)), Rejected: list(result.RejectedValues(i))}
	}
	m.Warnings = list(result.Warnings)
	m.Differs = Differences(in.Previous, result.Interfaces)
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

// maxDiffers bounds what is said of one machine.
const maxDiffers = 16

// Differences says in words in what have is not want, an entry at a time.
func Differences(have, want []vmistatus.Interface) []string {
	all := []string{}
	if vmistatus.Equal(have, want) {
		return all
	}
	old := map[string]*vmistatus.Interface{}
	for i := range have {
		old[key(&have[i])] = &have[i]
	}
	for i := range want {
		k := key(&want[i])
		if o := old[k]; o == nil {
			all = append(all, k+": the status lacks it")
		} else {
			all = append(all, fields(k, o, &want[i])...)
			delete(old, k)
		}
	}
	for i := range have {
		if k := key(&have[i]); old[k] != nil {
			all = append(all, k+": only the status has it")
			delete(old, k)
		}
	}
	if len(all) == 0 {
		all = append(all, "the order is another")
	}
	if n := len(all) - maxDiffers; n > 0 {
		all = append(all[:maxDiffers], fmt.Sprintf("%d more", n))
	}
	return all
}

// key names an entry: those that only the guest knows have no name of the machine's.
func key(e *vmistatus.Interface) string {
	if e.Name != "" {
		return e.Name
	}
	return fmt.Sprintf("guest's %s (%s)", e.InterfaceName, e.MAC)
}

func fields(k string, have, want *vmistatus.Interface) []string {
	var all []string
	say := func(field string, have, want any) {
		if h, w := fmt.Sprint(have), fmt.Sprint(want); h != w {
			all = append(all, fmt.Sprintf("%s: %s is %q in the status, and %q by what is known", k, field, h, w))
		}
	}
	say("mac", have.MAC, want.MAC)
	say("ipAddress", have.IP, want.IP)
	say("ipAddresses", have.IPs, want.IPs)
	say("podInterfaceName", have.PodInterfaceName, want.PodInterfaceName)
	say("interfaceName", have.InterfaceName, want.InterfaceName)
	say("infoSource", have.InfoSource, want.InfoSource)
	say("queueCount", have.QueueCount, want.QueueCount)
	say("linkState", have.LinkState, want.LinkState)
	return all
}
