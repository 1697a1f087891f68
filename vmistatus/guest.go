// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package vmistatus

import (
	"cmp"
	"iter"
	"slices"
	"strings"
)

// record is a guest interface with its grouping keys.
type record struct {
	*GuestInterface
	mac   hwaddr
	base  string // Name without an alias suffix: eth0 for eth0:1
	taken bool   // first record of a group that matched an entry
}

// group holds the records that form one status entry. The first one provides the name.
type group []record

// rank orders records that share a MAC: the NIC before the devices stacked on it.
type rank uint8

const (
	rankNIC rank = iota
	rankUnknown
	rankBridge
	rankVLAN
	rankBond
	rankVirtual
	rankNameless
)

// rankOf guesses the device type from the name, because the guest agent does not report it.
func rankOf(name string) rank {
	letters := 0
	for letters < len(name) && 'a' <= name[letters]|0x20 && name[letters]|0x20 <= 'z' {
		letters++
	}
	word := name[:letters]
	switch {
	case name == "":
		return rankNameless
	case strings.IndexByte(name, '.') >= 0:
		return rankVLAN
	case strings.HasPrefix(name, "veth"), strings.HasPrefix(name, "cali"), strings.HasPrefix(name, "lxc"):
		return rankVirtual
	}
	switch word {
	case "vlan":
		return rankVLAN
	case "br", "virbr", "vmbr", "cbr", "lxcbr", "lxdbr", "incusbr", "bridge", "docker", "podman", "cni", "kube", "ovs", "vEthernet":
		return rankBridge
	case "bond", "team":
		return rankBond
	case "tap", "tun", "wg", "vnet", "vxlan", "flannel", "cilium", "dummy", "ifb", "geneve", "gre",
		"macvlan", "macvtap", "ipvlan", "ipvtap", "mac", "vrf", "sit", "ppp":
		return rankVirtual
	case "eth", "eno", "ens", "enp", "enx", "em", "ib", "usb", "wl", "wlan", "wlp", "vtnet", "hn", "vio", "vmx", "Ethernet":
		return rankNIC
	}
	return rankUnknown
}

// isLoopback matches lo on Linux, lo0 on BSD and Solaris, and the English name on Windows.
func isLoopback(base string) bool {
	return strings.TrimRight(base, "0123456789") == "lo" || strings.HasPrefix(strings.ToLower(base), "loopback")
}

// onlyLoopback reports whether g has addresses and all of them are loopback.
func onlyLoopback(g *GuestInterface) bool {
	for _, s := range g.IPs {
		if ip, _ := parseIP(s); !ip.IsLoopback() {
			return false
		}
	}
	return len(g.IPs) > 0
}

// guestRecords drops loopback and empty records, and sorts the rest so that each group is contiguous.
func guestRecords(guest []GuestInterface) []record {
	var records []record
	for i := range guest {
		g := &guest[i]
		base, _, _ := strings.Cut(g.Name, ":")
		r := record{GuestInterface: g, mac: parseMAC(g.MAC), base: base}
		empty := g.Name == "" && r.mac == "" && !slices.ContainsFunc(g.IPs, isAddress)
		if !empty && !isLoopback(base) && !onlyLoopback(g) {
			records = append(records, r)
		}
	}
	inheritAliasMACs(records)
	slices.SortFunc(records, compareRecords)
	return records
}

// take finds the records of a MAC and marks them as taken.
func take(records []record, mac hwaddr) group {
	first, found := slices.BinarySearchFunc(records, mac, func(r record, mac hwaddr) int { return cmp.Compare(r.mac, mac) })
	if !found {
		return nil
	}
	end := first + 1
	for end < len(records) && records[end].mac == mac {
		end++
	}
	records[first].taken = true
	return records[first:end]
}

// groups yields the records of each MAC. Records without a MAC are grouped by base name.
func groups(records []record) iter.Seq[group] {
	return func(yield func(group) bool) {
		for i, start := 1, 0; i <= len(records); i++ {
			if i < len(records) && sameGroup(&records[i-1], &records[i]) {
				continue
			}
			if !yield(records[start:i]) {
				return
			}
			start = i
		}
	}
}

// inheritAliasMACs gives an alias without a MAC the MAC of its parent interface.
func inheritAliasMACs(records []record) {
	owners := map[string]hwaddr{}
	for i := range records {
		r := &records[i]
		if have, ok := owners[r.base]; r.mac != "" && (!ok || r.mac < have) {
			owners[r.base] = r.mac
		}
	}
	for i := range records {
		if r := &records[i]; r.mac == "" && r.base != r.Name {
			r.mac = owners[r.base]
		}
	}
}

func sameGroup(a, b *record) bool {
	return a.mac == b.mac && (a.mac != "" || (a.base == b.base && a.base != ""))
}

// compareRecords orders by MAC, rank and name. The order is total, so the order of the guest's reply
// has no effect.
func compareRecords(a, b record) int {
	if a.mac != b.mac {
		return cmp.Compare(a.mac, b.mac)
	}
	if c := cmp.Compare(rankOf(a.base), rankOf(b.base)); c != 0 {
		return c
	}
	if c := compareNatural(a.base, b.base); c != 0 {
		return c
	}
	return cmp.Or(compareNatural(a.Name, b.Name), cmp.Compare(a.MAC, b.MAC), slices.Compare(a.IPs, b.IPs))
}

// compareNatural compares embedded numbers by value: br2 sorts before br10.
func compareNatural(a, b string) int {
	i := 0
	for i < len(a) && i < len(b) && a[i] == b[i] {
		i++
	}
	for i > 0 && isDigit(a[i-1]) { // back up to the start of the number
		i--
	}
	x, y := leadingDigits(a[i:]), leadingDigits(b[i:])
	if x != "" && y != "" && len(x) != len(y) {
		x, y = strings.TrimLeft(x, "0"), strings.TrimLeft(y, "0")
		if len(x) != len(y) {
			return cmp.Compare(len(x), len(y))
		}
		if x != y {
			return strings.Compare(x, y)
		}
	}
	return strings.Compare(a, b)
}

func isDigit(c byte) bool { return '0' <= c && c <= '9' }

func leadingDigits(s string) string {
	i := 0
	for i < len(s) && isDigit(s[i]) {
		i++
	}
	return s[:i]
}

func (g group) name() string { return g[0].base }

// mac returns the first non-empty MAC, as the guest wrote it.
func (g group) mac() string {
	for i := range g {
		if s := g[i].MAC; s != "" {
			return s
		}
	}
	return ""
}

// hasUsable reports whether the group has an address that is not link-local.
func (g group) hasUsable() bool {
	return slices.ContainsFunc(g, func(r record) bool { return slices.ContainsFunc(r.IPs, IsUsable) })
}

func (g group) hasNoAddress() bool {
	return !slices.ContainsFunc(g, func(r record) bool { return len(r.IPs) > 0 })
}

// selectGuestOnly returns up to MaxGuestOnly groups, preferring those with a usable address.
func selectGuestOnly(all []group) []group {
	slices.SortFunc(all, compareGroups)
	all = preferring(all, group.hasUsable)
	return all[:min(len(all), MaxGuestOnly)]
}

// compareGroups puts likely NICs before bridges and other software devices, then orders by name.
// On a VM with only passed-through NICs, the first group provides the VM's address.
func compareGroups(a, b group) int {
	class := func(g group) rank { return min(rankOf(g.name()), rankBridge) }
	if c := cmp.Or(cmp.Compare(class(a), class(b)), compareNatural(a.name(), b.name())); c != 0 {
		return c
	}
	return compareRecords(a[0], b[0])
}
