// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package vmistatus

import (
	"slices"

	v1 "kubevirt.io/api/core/v1"
)

// Interface is one entry of status.interfaces.
type Interface = v1.VirtualMachineInstanceNetworkInterface

// Policy decides between the pod's and the guest's addresses when they differ.
type Policy string

// Policies.
const (
	// FamilyMerge, the default, treats IPv4 and IPv6 separately. The pod's addresses win if both sides
	// have some, the guest's are used if the pod has none, and the family is cleared if the guest has
	// none. A guest can therefore choose addresses in its own status and redirect clients that dial
	// them (CVE-2026-13318). Guest addresses in the masquerade subnets are never used for a masquerade
	// interface.
	FamilyMerge Policy = "family-merge"
	// PodAuthoritative uses the pod's addresses, in the pod's order, whenever the pod has any. Guest
	// addresses are never used for a masquerade interface.
	PodAuthoritative Policy = "pod-authoritative"
)

// Input holds the sources of one merge.
type Input struct {
	// Interfaces and Networks are spec.domain.devices.interfaces and spec.networks.
	Interfaces []v1.Interface
	Networks   []v1.Network
	// Previous is the current status.interfaces.
	Previous []Interface
	// Domain is the libvirt domain. If nil, Merge returns a copy of Previous.
	Domain *Domain
	// PodCache holds the pod interface cache by network name. A missing key means no file.
	PodCache map[string]PodRead
	// Multus lists the networks that get the multus-status source. If nil, Previous decides.
	Multus *MultusReport
	// Policy defaults to FamilyMerge.
	Policy Policy
	// Explain also records rejected values. The origins of used values are always recorded.
	Explain bool
	// NetworkStatus holds pod addresses by network name, from [AddressesOf]. They are used where
	// PodCache has none.
	NetworkStatus map[string][]string
}

// PodRead is the result of reading one network's file in the pod interface cache.
type PodRead struct {
	// PodIP is the preferred address; PodIPs are all of them, in the pod's order.
	PodIP  string   `json:"podIP,omitempty"`
	PodIPs []string `json:"podIPs,omitempty"`
	// Err is set if the file exists but cannot be read. Merge then keeps the previous addresses and
	// marks them stale.
	Err error `json:"-"`
}

func (r *PodRead) hasAddress() bool {
	return isAddress(r.PodIP) || slices.ContainsFunc(r.PodIPs, isAddress)
}

// MultusReport lists the VMI's networks that appear in the launcher pod's network-status.
type MultusReport struct {
	// Names of networks in the VMI's spec.
	Names []string
	// MACs maps network names to MACs. It is used for SR-IOV interfaces with no MAC in the spec.
	MACs map[string]string
	// Err is set if the annotation is malformed. Merge then relies on the previous status.
	Err error
}

// Result is a merged status.
type Result struct {
	// Interfaces is the new status.interfaces: the primary network, the other domain NICs, SR-IOV
	// devices and networks known only from the pod (each in spec order), then guest-only interfaces.
	Interfaces []Interface
	// Warnings in a fixed order.
	Warnings []Warning
	// Explain has an explanation for each of Interfaces.
	Explain []Explanation
}

// Warning describes a problem with a VM's interfaces.
type Warning struct {
	Code Code `json:"code"`
	// Interface is the entry's name. It is empty for guest-only entries and for the VM as a whole.
	Interface string `json:"interface,omitempty"`
	// Text says what is wrong, without the code.
	Text string `json:"text"`
}

// String formats the warning as "code: text".
func (w Warning) String() string { return string(w.Code) + ": " + w.Text }

// Code is the stable name of a kind of warning.
type Code string

// Warning codes. [Code.Meaning] describes each one.
const (
	SourceUnreadable Code = "source-unreadable"
	DeviceSkipped    Code = "device-skipped"
	SharedMAC        Code = "shared-mac"
	UnmatchedNIC     Code = "unmatched-nic"
	StaleAgent       Code = "stale-agent"
	AddressConflict  Code = "address-conflict"
	NoGuestAddress   Code = "guest-without-address"
	GuestOnlyLimit   Code = "guest-only-limit"
	AddressLimit     Code = "address-limit"
	NameLimit        Code = "name-limit"
	SizeLimit        Code = "size-limit"
	NoAddress        Code = "no-address"
)

// Size limits. Interfaces named in the spec are never dropped to meet them.
const (
	MaxGuestOnly = 10       // guest-only entries
	MaxAddresses = 32       // addresses per entry
	MaxName      = 63       // bytes of a name or MAC that does not come from the spec
	MaxStatus    = 32 << 10 // bytes of the status as JSON
)

// Explanation says where an entry's values come from.
type Explanation struct {
	// Kind of the entry.
	Kind Kind
	// Fields holds the origin of each field. For Addresses it is the origin of the first address.
	Fields [NumFields]Origin
	// Addresses has the origin of each address.
	Addresses []Origin
	// Rejected lists values that a source offered but the merge did not use.
	Rejected []Rejection
}

// Origin is the source of a value and the rule that chose it.
type Origin struct {
	Source Source
	Rule   Rule
}

// Rejection is an unused value, with its source and the rule that excluded it.
type Rejection struct {
	Field Field
	Value string
	Origin
}
