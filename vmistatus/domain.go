// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package vmistatus

// Domain holds the data from libvirt and the guest agent. Build it with [FromXML] and [FromGuest], or
// fill it in directly.
type Domain struct {
	// Interfaces are the <interface> elements.
	Interfaces []NIC
	// HostDevices are the <hostdev> elements of SR-IOV interfaces.
	HostDevices []HostDevice
	// Skipped says which elements could not be used, and why.
	Skipped []string
	// Err is set if the domain could not be read. Merge then keeps the previous domain entries and
	// marks them stale.
	Err error

	// Guest is the guest agent's last good reply, or nil if there was none. If it is nil while Agent
	// is AgentSilent or GuestErr is set, Merge uses the guest data in the previous status.
	Guest []GuestInterface
	// GuestErr is set if the latest guest agent call failed.
	GuestErr error
	// Agent decides whether Guest is used.
	Agent AgentState
	// Channel is the state of the guest agent's channel: "connected", "disconnected" or empty. It
	// affects only warnings.
	Channel string
}

// NIC is one <interface> of a domain.
type NIC struct {
	// Name is the alias without its prefix: the name of the interface in the VMI's spec.
	Name string
	// MAC is the address as written in the domain.
	MAC string
	// Queues is the driver's queue count, at least 1.
	Queues int32
	// LinkState is "up" or "down".
	LinkState string
	// Target is the name of the link that QEMU uses, usually a tap. Merge ignores it.
	Target string
}

// HostDevice is the <hostdev> element of an SR-IOV interface.
type HostDevice struct {
	// Name is the alias without its prefixes: the name of the interface in the VMI's spec.
	Name string
}

// GuestInterface is one interface in the guest agent's reply. Its values are untrusted.
type GuestInterface struct {
	// Name is the interface's name in the guest. Old virt-launchers leave it empty.
	Name string
	// MAC as the guest wrote it; may be empty.
	MAC string
	// IPs in the guest's order, without prefix length.
	IPs []string
}

// AgentState says whether guest data is current, stale or to be dropped.
type AgentState uint8

// Guest agent states.
const (
	// AgentUnknown means that the caller does not track the state. Guest data is used.
	AgentUnknown AgentState = iota
	// AgentConnected means that guest data is current.
	AgentConnected
	// AgentSilent means that guest data is used with a warning: the VM is paused or migrating, or the
	// guest agent failed recently.
	AgentSilent
	// AgentDisconnected means that guest data is dropped.
	AgentDisconnected
)
