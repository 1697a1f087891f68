// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package vmistatus

// String is the field's name in the status.
func (f Field) String() string {
	return [NumFields + 1]string{
		"name", "mac", "ipAddresses", "podInterfaceName", "interfaceName", "infoSource", "queueCount", "linkState", "unknown",
	}[min(f, NumFields)]
}

// String is the source's name.
func (s Source) String() string {
	return [...]string{
		"none", "domain", "spec", "pod-cache", "guest-agent", "network-status", "previous-status", "sources", "unknown",
	}[min(s, FromSources+1)]
}

// String is the kind's name.
func (k Kind) String() string {
	return [NumKinds + 1]string{
		"interface", "sr-iov", "stale-interface", "restored-primary", "multus-only", "guest-only", "kept", "unknown",
	}[min(k, NumKinds)]
}

// String is the rule's stable name.
func (r Rule) String() string { return r.words()[0] }

// Meaning says what the rule does.
func (r Rule) Meaning() string { return r.words()[1] }

func (r Rule) words() [2]string {
	return [...][2]string{
		{"no-value", "no source has a value"},
		{"first-source", "the first source in the precedence table that has a value"},
		{"pod-wins-family", "with policy family-merge: both have addresses in this family, so the pod's are used"},
		{"guest-fills-family", "with policy family-merge: only the guest has addresses in this family, so they are used"},
		{"guest-clears-family", "with policy family-merge: the guest reports the interface with no address in this family, so the pod's are dropped"},
		{"pod-alone", "the guest does not report the interface, so the pod's addresses are used"},
		{"pod-authoritative", "with policy pod-authoritative: the pod has an address, so the guest's are ignored"},
		{"guest-alone", "with policy pod-authoritative: the pod has no address, so the guest's are used"},
		{"guest-not-asked", "with policy pod-authoritative: guest addresses are ignored for masquerade, " +
			"when the pod cache is unreadable, and for a guest-only interface at index 0"},
		{"link-local-behind-masquerade", "link-local addresses are unreachable behind masquerade"},
		{"not-an-address", "the address is malformed, loopback, unspecified or multicast"},
		{"later-record", "another guest interface with the same MAC provides the name"},
		{"kept-stale", "the value's source (libvirt, the guest agent or the pod cache) cannot be read, so the previous value is kept"},
		{"over-limit", "omitted because of a size limit"},
		{"made-of-sources", "lists the sources that contributed to the entry"},
		{"no-domain", "there is no libvirt domain, so the status is unchanged"},
		{"behind-masquerade", "the address is in a masquerade subnet, which exists only behind the launcher pod's NAT"},
		{"unknown", ""},
	}[min(r, BehindMasquerade+1)]
}

// Codes returns every warning code.
func Codes() []Code {
	return []Code{
		SourceUnreadable, DeviceSkipped, SharedMAC, UnmatchedNIC, StaleAgent, AddressConflict, NoGuestAddress,
		GuestOnlyLimit, AddressLimit, NameLimit, SizeLimit, NoAddress,
	}
}

// Meaning describes the warning code.
func (c Code) Meaning() string {
	switch c {
	case SourceUnreadable:
		return "a source cannot be read; its previous values are kept"
	case DeviceSkipped:
		return "a domain device was ignored because its alias is missing or duplicated"
	case SharedMAC:
		return "two NICs have the same MAC, so guest data may be attributed to the wrong one"
	case UnmatchedNIC:
		return "no guest interface has this NIC's MAC: the driver is missing, the guest changed the MAC, or the claim of a VF does not set it"
	case StaleAgent:
		return "guest data is out of date, or was dropped because the guest agent is unavailable"
	case AddressConflict:
		return "the guest does not use the pod's address (not reported for masquerade, where that is normal)"
	case NoGuestAddress:
		return "the pod has an address, but the guest has no usable one in that family: DHCP is pending or failed, or the link is down"
	case GuestOnlyLimit:
		return "some guest-only interfaces were omitted, starting with those that have no usable address"
	case AddressLimit:
		return "some addresses of an interface were omitted"
	case NameLimit:
		return "a name or MAC was too long or contained unprintable characters"
	case NoAddress:
		return "an interface in the spec has no usable address; the text gives the cause"
	case SizeLimit:
		return "interfaces or addresses were omitted to limit the size of the status"
	}
	return ""
}
