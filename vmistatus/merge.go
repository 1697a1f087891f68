// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package vmistatus

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"
)

// Merge computes status.interfaces. The package comment lists its guarantees.
func Merge(in Input) Result {
	if in.Domain == nil {
		return keepPrevious(in.Previous)
	}
	m := &merger{
		Input:           in,
		primary:         -1,
		names:           nameIndex{},
		defaultTable:    precedence(in.Policy, false),
		masqueradeTable: precedence(in.Policy, true),
	}
	m.index()
	m.subnets = m.masqueradeSubnets()
	entries := m.restorePrimary(m.domainEntries())
	m.matchGuest(entries)
	entries = m.addAttached(entries)
	entries = m.addGuestOnly(entries)
	m.resolve(entries)
	m.warnNoAddress(entries)
	m.limitSize(entries)
	return m.result
}

// merger holds the state of one Merge call.
type merger struct {
	Input
	defaultTable, masqueradeTable table

	primary           int // spec index of the primary interface, or -1
	names             nameIndex
	subnets           []netip.Prefix // behind masquerade
	records           []record       // guest records, sorted by compareRecords
	guestFromPrevious bool           // records were rebuilt from the previous status
	result            Result
}

// entry links one status entry to its sources.
type entry struct {
	name       string
	nic        *NIC
	guest      group
	spec       int // index in the spec, or -1
	before     int // index in the previous status, or -1
	kind       Kind
	masquerade bool
	multus     bool
	podStatus  bool
}

// keepPrevious returns a deep copy of the previous status.
func keepPrevious(previous []Interface) Result {
	var r Result
	for i := range previous {
		e := previous[i]
		e.IPs = slices.Clone(e.IPs)
		r.Interfaces = append(r.Interfaces, e)
		x := Explanation{Kind: KeptEntry, Addresses: make([]Origin, len(e.IPs))}
		for f := range x.Fields {
			x.Fields[f] = Origin{FromBefore, NoDomain}
		}
		for i := range x.Addresses {
			x.Addresses[i] = Origin{FromBefore, NoDomain}
		}
		r.Explain = append(r.Explain, x)
	}
	return r
}

func (m *merger) warn(code Code, name, format string, args ...any) {
	const limit = 512 // parser errors quote their input, which can be long
	m.result.Warnings = append(m.result.Warnings, Warning{code, clip(name), truncate(fmt.Sprintf(format, args...), limit)})
}

// index records the position of each name in the spec and the previous status.
func (m *merger) index() {
	for i := range m.Interfaces {
		if n := m.names.get(m.Interfaces[i].Name); n.spec < 0 {
			n.spec = i
		}
	}
	for i := range m.Previous {
		name := m.Previous[i].Name
		if name == "" {
			continue
		}
		// Choose among duplicates by value, so that their order does not matter.
		if n := m.names.get(name); n.before < 0 || compareInterfaces(m.Previous[i], m.Previous[n.before]) < 0 {
			n.before = i
		}
	}
	if n := LookupDefault(m.Networks); n != nil {
		m.primary = m.names.get(n.Name).spec
	}
}

type nameIndex map[string]*nameInfo

type nameInfo struct {
	spec   int  // index in the spec, or -1
	before int  // index in the previous status, or -1
	taken  bool // a domain entry or the restored primary uses the name
}

// get returns the information for name, adding it if necessary.
func (n nameIndex) get(name string) *nameInfo {
	if n[name] == nil {
		n[name] = &nameInfo{spec: -1, before: -1}
	}
	return n[name]
}

func (m *merger) newEntry(kind Kind, name string) entry {
	n := m.names.get(name)
	return entry{
		kind:       kind,
		name:       name,
		spec:       n.spec,
		before:     n.before,
		masquerade: n.spec >= 0 && m.Interfaces[n.spec].Masquerade != nil,
	}
}

// rules returns the precedence of sources for each field of e.
func (m *merger) rules(e *entry) *[NumFields]sources {
	if e.masquerade {
		return &m.masqueradeTable[e.kind]
	}
	return &m.defaultTable[e.kind]
}

// domainEntries returns one entry per NIC and SR-IOV device of the domain.
func (m *merger) domainEntries() []entry {
	var entries []entry
	d := m.Domain
	if d.Err != nil {
		m.warn(SourceUnreadable, "", "cannot read the domain: %v; keeping the previous values", d.Err)
		for i := range m.Previous {
			p := &m.Previous[i]
			if p.Name != "" && m.names.get(p.Name).before == i && ContainsInfoSource(p.InfoSource, SourceDomain) {
				entries = append(entries, m.newEntry(StaleEntry, p.Name))
			}
		}
	} else {
		for i := range d.Interfaces {
			if d.Interfaces[i].Name == "" {
				m.warn(DeviceSkipped, "", "skipped the interface with MAC %q: it has no alias", clip(d.Interfaces[i].MAC))
				continue
			}
			e := m.newEntry(NICEntry, d.Interfaces[i].Name)
			e.nic = &d.Interfaces[i]
			entries = append(entries, e)
		}
		for i := range d.HostDevices {
			entries = append(entries, m.newEntry(SRIOVEntry, d.HostDevices[i].Name))
		}
	}
	m.warnSkipped()
	slices.SortFunc(entries, m.compareEntries)
	return m.dropDuplicates(entries)
}

// warnSkipped reports the elements that FromXML skipped. Sorting makes the warnings independent of the
// domain's order.
func (m *merger) warnSkipped() {
	slices.SortFunc(m.result.Warnings, compareWarnings)
	for _, text := range slices.Sorted(slices.Values(m.Domain.Skipped)) {
		m.warn(DeviceSkipped, "", "%s", text)
	}
}

// compareEntries puts the primary network first, then NICs, then SR-IOV devices. Within a kind it
// follows the spec, with unknown names last.
func (m *merger) compareEntries(a, b entry) int {
	if first := m.isPrimary(&a); first != m.isPrimary(&b) {
		if first {
			return -1
		}
		return 1
	}
	if c := cmp.Compare(a.kind, b.kind); c != 0 {
		return c
	}
	if c := cmp.Compare(uint(a.spec), uint(b.spec)); c != 0 { // -1 sorts last
		return c
	}
	if c := compareNatural(a.name, b.name); c != 0 || a.nic == nil {
		return c
	}
	return cmp.Or(cmp.Compare(a.nic.MAC, b.nic.MAC), cmp.Compare(a.nic.Queues, b.nic.Queues), cmp.Compare(a.nic.LinkState, b.nic.LinkState))
}

func (m *merger) isPrimary(e *entry) bool { return e.spec >= 0 && e.spec == m.primary }

// dropDuplicates keeps the first entry of each name, comparing names after truncation.
func (m *merger) dropDuplicates(entries []entry) []entry {
	kept := entries[:0]
	for _, e := range entries {
		if e.spec < 0 {
			e.name = m.sanitize(e.name, Name, e.name)
		}
		n := m.names.get(e.name)
		if n.taken {
			m.warn(DeviceSkipped, e.name, "the domain has two devices named %s; using the first", clip(e.name))
			continue
		}
		n.taken = true
		if n.before >= 0 {
			e.before = n.before // the previous status may hold the truncated name
		}
		kept = append(kept, e)
	}
	return kept
}

// restorePrimary keeps the primary network listed while the domain lacks it, because the pod still has
// its addresses.
func (m *merger) restorePrimary(entries []entry) []entry {
	if m.primary < 0 || (len(entries) > 0 && m.isPrimary(&entries[0])) {
		return entries
	}
	e := m.newEntry(RestoredEntry, m.Interfaces[m.primary].Name)
	if e.before < 0 && !m.hasMultusStatus(&e) {
		return entries
	}
	m.names.get(e.name).taken = true
	return slices.Insert(entries, 0, e)
}

func (m *merger) hasMultusStatus(e *entry) bool {
	if m.Multus != nil && m.Multus.Err == nil {
		return slices.Contains(m.Multus.Names, e.name)
	}
	return m.hadSource(e, SourceMultusStatus)
}

// hadSource reports whether the previous status lists the token for e.
func (m *merger) hadSource(e *entry, token string) bool {
	return e.before >= 0 && ContainsInfoSource(m.Previous[e.before].InfoSource, token)
}

// markAttached records which sources say that the launcher pod has the network of e.
func (m *merger) markAttached(e *entry) {
	e.multus = m.hasMultusStatus(e)

	detached := m.hadSource(e, SourceMultusStatus) && !e.multus
	e.podStatus = m.hadSource(e, SourcePodStatus) && !detached
}

// addAttached marks the entries whose networks the launcher pod has, and adds such networks if the domain
// lacks them.
func (m *merger) addAttached(entries []entry) []entry {
	if m.Multus != nil && m.Multus.Err != nil {
		m.warn(SourceUnreadable, "", "cannot read the pod's network-status: %v; keeping the previous values", m.Multus.Err)
	}
	for i := range entries {
		m.markAttached(&entries[i])
	}
	for i := range m.Interfaces {
		name := m.Interfaces[i].Name
		if n := m.names.get(name); n.spec != i || n.taken {
			continue
		}
		e := m.newEntry(MultusEntry, name)
		m.markAttached(&e)
		if e.multus || e.podStatus {
			entries = append(entries, e)
		}
	}
	return entries
}
