// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package vmistatus

import (
	"strings"
	"unicode"
	"unicode/utf8"
)

// clip truncates an untrusted name and replaces unprintable characters, such as terminal escapes.
func clip(s string) string { return truncate(s, MaxName) }

func truncate(s string, limit int) string {
	var b strings.Builder
	for _, r := range s {
		if r == utf8.RuneError || !unicode.IsPrint(r) {
			r = '?'
		}
		if b.Len()+utf8.RuneLen(r) > limit {
			break
		}
		b.WriteRune(r)
	}
	return b.String()
}

// limitSize shrinks the status to MaxStatus. It drops guest-only entries first, then other entries
// that are not in the spec, then trailing addresses.
func (m *merger) limitSize(entries []entry) {
	r := &m.result
	size := 2
	for i := range r.Interfaces {
		size += sizeOf(&r.Interfaces[i])
	}
	if size <= MaxStatus {
		return
	}

	out := 0
	for i := len(entries) - 1; i >= 0 && size > MaxStatus; i-- {
		if entries[i].spec >= 0 {
			continue
		}
		size -= sizeOf(&r.Interfaces[i])
		r.Interfaces = append(r.Interfaces[:i], r.Interfaces[i+1:]...)
		r.Explain = append(r.Explain[:i], r.Explain[i+1:]...)
		out++
	}

	cut := 0
	for _, limit := range []int{8, 1} {
		for i := len(r.Interfaces) - 1; i >= 0 && size > MaxStatus; i-- {
			e := &r.Interfaces[i]
			if len(e.IPs) <= limit {
				continue
			}
			cut += len(e.IPs) - limit
			size -= sizeOf(e)
			e.IPs = e.IPs[:limit:limit]
			r.Explain[i].Addresses = r.Explain[i].Addresses[:limit]
			size += sizeOf(e)
		}
	}

	if out+cut == 0 {
		m.warn(SizeLimit, "", "the status exceeds the size limit, but all its interfaces are in the spec and were kept")
		return
	}
	m.warn(SizeLimit, "", "omitted %d interfaces and %d addresses to keep the status within the size limit", out, cut)
}

// entryOverhead is an upper bound for the JSON size of an entry's keys, punctuation, infoSource,
// queueCount and ipAddress.
const entryOverhead = 300

// sizeOf returns an upper bound for the JSON size of e.
func sizeOf(e *Interface) int {
	size := entryOverhead + jsonLen(e.MAC) + jsonLen(e.Name) + jsonLen(e.PodInterfaceName) +
		jsonLen(e.InterfaceName) + jsonLen(e.LinkState)
	for _, ip := range e.IPs {
		size += len(ip) + 3
	}
	return size
}

// jsonLen returns an upper bound for the JSON size of s, without quotes.
func jsonLen(s string) int {
	n := len(s)
	for i := range len(s) {
		switch c := s[i]; {
		case c == '<' || c == '>' || c == '&' || c < ' ' || c >= utf8.RuneSelf:
			n += 5
		case c == '"' || c == '\\':
			n++
		}
	}
	return n
}
