// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package vmistatus

// Field is a field of a status entry.
type Field uint8

// Fields.
const (
	Name Field = iota
	MAC
	Addresses // ipAddresses and ipAddress
	PodInterfaceName
	InterfaceName
	InfoSource
	QueueCount
	LinkState
	NumFields // number of fields
)

// Source is where a value comes from.
type Source uint8

// Sources.
const (
	NoSource    Source = iota // the field has no value
	FromDomain                // the domain's XML
	FromSpec                  // the VMI's spec
	FromPod                   // the pod interface cache
	FromAgent                 // the guest agent
	FromMultus                // network-status
	FromBefore                // the previous status
	FromSources               // derived from the set of contributing sources
)

// Kind says why a status entry exists.
type Kind uint8

// Kinds.
const (
	NICEntry      Kind = iota // an <interface> of the domain
	SRIOVEntry                // a <hostdev> of the domain
	StaleEntry                // a previous domain entry, kept because the domain is unreadable
	RestoredEntry             // the primary network, while the domain lacks it
	MultusEntry               // a network that the launcher pod has and the domain lacks
	GuestEntry                // an interface that only the guest reports
	KeptEntry                 // a previous entry, unchanged because there is no domain
	NumKinds                  // number of kinds
)

// Rule is the reason a value was used or rejected.
type Rule uint8

// Rules. [Rule.Meaning] describes each one.
const (
	NoRule Rule = iota
	FirstSource
	PodWins
	GuestFills
	GuestClears
	PodAlone
	PodIsAuthority
	GuestAlone
	GuestNotAsked
	LinkLocalDropped
	NotAnAddress
	LaterRecord
	KeptStale
	OverLimit
	MadeOfSources
	NoDomain
	BehindMasquerade
)

// sources lists sources in order of precedence.
type sources []Source

// table gives the sources of each field for each kind of entry. For addresses it only lists the
// candidates; the policy chooses between them.
type table [NumKinds][NumFields]sources

// precedence returns the table for a policy and binding. The reference documentation is generated from
// it through Precedence.
func precedence(policy Policy, masquerade bool) table {
	made := sources{FromSources}
	before := sources{FromBefore}
	addresses := sources{FromPod, FromMultus, FromAgent}
	if policy == PodAuthoritative && masquerade {
		addresses = sources{FromPod, FromMultus} // guest addresses behind NAT are unreachable
	}

	return table{
		NICEntry: {
			Name:             {FromDomain},
			MAC:              {FromDomain},
			Addresses:        addresses,
			PodInterfaceName: before,
			InterfaceName:    {FromAgent},
			InfoSource:       made,
			QueueCount:       {FromDomain},
			LinkState:        {FromDomain},
		},
		SRIOVEntry: {
			Name:             {FromDomain},
			MAC:              {FromSpec, FromMultus, FromBefore},
			Addresses:        addresses,
			PodInterfaceName: before,
			InterfaceName:    {FromAgent},
			InfoSource:       made,
		},
		StaleEntry: {
			Name:             before,
			MAC:              before,
			Addresses:        addresses,
			PodInterfaceName: before,
			InterfaceName:    {FromAgent},
			InfoSource:       made,
			QueueCount:       before,
			LinkState:        before,
		},
		RestoredEntry: {
			Name:             {FromSpec},
			MAC:              before,
			Addresses:        addresses,
			PodInterfaceName: before,
			InterfaceName:    {FromAgent},
			InfoSource:       made,
		},
		MultusEntry: {Name: {FromSpec}, PodInterfaceName: before, InfoSource: made},
		GuestEntry:  {MAC: {FromAgent}, Addresses: {FromAgent}, InterfaceName: {FromAgent}, InfoSource: made},
		KeptEntry: {
			Name:             before,
			MAC:              before,
			Addresses:        before,
			PodInterfaceName: before,
			InterfaceName:    before,
			InfoSource:       before,
			QueueCount:       before,
			LinkState:        before,
		},
	}
}
