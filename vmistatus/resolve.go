// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package vmistatus

// resolve chooses every value of every entry.
func (m *merger) resolve(entries []entry) {
	n := len(entries)
	m.result.Interfaces = make([]Interface, n)
	m.result.Explain = make([]Explanation, n)
	for i := range entries {
		e := &entries[i]
		out := &m.result.Interfaces[i]
		why := &m.result.Explain[i]
		why.Kind = e.kind
		m.chooseAddresses(e, i == 0, out, why)
		out.Name = e.name // already truncated by dropDuplicates
		if e.name != "" {
			by := m.rules(e)[Name][0]
			why.Fields[Name] = Origin{by, ruleOf(e.kind, by, Name)}
		}
		out.MAC, why.Fields[MAC] = m.text(e, MAC)
		out.PodInterfaceName, why.Fields[PodInterfaceName] = m.text(e, PodInterfaceName)
		out.InterfaceName, why.Fields[InterfaceName] = m.text(e, InterfaceName)
		out.LinkState, why.Fields[LinkState] = m.text(e, LinkState)
		out.QueueCount, why.Fields[QueueCount] = m.queues(e)
		named := len(e.guest) > 0 && (e.kind == GuestEntry || e.guest.name() != "")
		out.InfoSource = infoSource(e.kind <= StaleEntry, named, e.multus, e.podStatus)
		if out.InfoSource != "" {
			why.Fields[InfoSource] = Origin{FromSources, MadeOfSources}
		}
		m.rejectNames(e, why)
	}
	m.warnUnusedCaches()
}

// text returns the sanitized value of a field, and its origin.
func (m *merger) text(e *entry, f Field) (string, Origin) {
	v, origin := m.firstValue(e, f)
	return m.sanitize(e.name, f, v), origin
}

// firstValue returns the first value that the field's sources offer.
func (m *merger) firstValue(e *entry, f Field) (string, Origin) {
	for _, s := range m.rules(e)[f] {
		if v := m.valueFrom(s, f, e); v != "" {
			return v, Origin{s, ruleOf(e.kind, s, f)}
		}
	}
	return "", Origin{}
}

// sanitize clips v and warns if that changed it.
func (m *merger) sanitize(name string, f Field, v string) string {
	short := clip(v)
	switch {
	case short == v:
	case len(v) > MaxName:
		m.warn(NameLimit, name, "%s %s… is %d bytes long and was truncated", f, short[:min(len(short), 16)], len(v))
	default:
		m.warn(NameLimit, name, "%s %s contained unprintable characters", f, short)
	}
	return short
}

// ruleOf returns the rule to record for a value taken from s.
func ruleOf(kind Kind, s Source, f Field) Rule {
	if s == FromBefore && f != PodInterfaceName && (kind == StaleEntry || kind == RestoredEntry) {
		return KeptStale
	}
	return FirstSource
}

// valueFrom returns the value that source s has for a string field.
func (m *merger) valueFrom(s Source, f Field, e *entry) string {
	switch s {
	case FromDomain:
		return e.nic.text(f)
	case FromSpec:
		if f == MAC && e.spec >= 0 {
			return m.Interfaces[e.spec].MacAddress
		}
	case FromMultus:
		if f == MAC && m.Multus != nil {
			return m.Multus.MACs[e.name]
		}
	case FromAgent:
		return e.guest.text(f)
	case FromBefore:
		if e.before >= 0 {
			return textOf(&m.Previous[e.before], f)
		}
	default: // the pod cache holds only addresses
	}
	return ""
}

// text returns a field of the NIC. n is nil for entries that are not NICs.
func (n *NIC) text(f Field) string {
	switch {
	case n == nil:
	case f == MAC:
		return n.MAC
	case f == LinkState:
		return n.LinkState
	}
	return ""
}

func (g group) text(f Field) string {
	switch {
	case len(g) == 0:
	case f == MAC:
		return g.mac()
	case f == InterfaceName:
		return g.name()
	}
	return ""
}

func textOf(e *Interface, f Field) string {
	switch f {
	case MAC:
		return e.MAC
	case PodInterfaceName:
		return e.PodInterfaceName
	case LinkState:
		return e.LinkState
	default:
		return ""
	}
}

func (m *merger) queues(e *entry) (int32, Origin) {
	for _, s := range m.rules(e)[QueueCount] {
		n := int32(0)
		switch {
		case s == FromDomain:
			n = e.nic.Queues
		case s == FromBefore && e.before >= 0:
			n = m.Previous[e.before].QueueCount
		}
		if n > 0 {
			return n, Origin{s, ruleOf(e.kind, s, QueueCount)}
		}
	}
	return 0, Origin{}
}

// warnUnusedCaches reports unreadable pod cache files of interfaces that the domain lacks.
func (m *merger) warnUnusedCaches() {
	for i := range m.Interfaces {
		name := m.Interfaces[i].Name
		n := m.names.get(name)
		if err := m.PodCache[name].Err; err != nil && n.spec == i && !n.taken {
			m.warn(SourceUnreadable, name, "cannot read KubeVirt's pod interface cache for network %s: %v", name, err)
		}
	}
}

// rejectNames records the names of the other guest interfaces in e's group.
func (m *merger) rejectNames(e *entry, why *Explanation) {
	for _, r := range e.guest {
		if m.Explain && r.base != e.guest.name() && len(why.Rejected) < 2*MaxAddresses {
			why.Rejected = append(why.Rejected, Rejection{InterfaceName, clip(r.base), Origin{FromAgent, LaterRecord}})
		}
	}
}
