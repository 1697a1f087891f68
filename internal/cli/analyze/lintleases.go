// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package analyze

import (
	"encoding/json"
	"net/netip"
	"slices"

	"github.com/weftnet/weft/internal/cni/netconf"
	"github.com/weftnet/weft/internal/ipam"
)

// usable records the addresses of a weft-ipam or whereabouts plugin. It reports no problems.
func (c *ipamChecker) usable(p netconf.Plugin) {
	conf, err := ipam.Parse(p.Conf, c.flatFile(ipam.FlatPath(p.Conf)).Data)
	if err != nil {
		return
	}
	c.pool += "/" + conf.Space
	for i, r := range conf.Ranges {
		for _, v := range r.Usable {
			c.ranges = append(c.ranges, addrRange{c.prefix + conf.Fields[i], v})
		}
		c.gateways = append(c.gateways, r.Gateway)
	}
	for _, a := range conf.Static {
		c.static, c.gateways = append(c.static, a.Address.Addr()), append(c.gateways, a.Gateway)
	}
}

// persistentIPs checks the keys from which KubeVirt's ipam-extensions makes an IPAMClaim.
func (c *ipamChecker) persistentIPs(config, name string, p netconf.Plugin) {
	var top, plugin struct{ AllowPersistentIPs bool }
	_, _ = json.Unmarshal([]byte(config), &top), json.Unmarshal(p.Conf, &plugin) // a wrong type counts as false
	switch {
	case top.AllowPersistentIPs && name == "":
		c.warn(c.object, "spec.config name", "is missing, so KubeVirt's ipam-extensions creates IPAMClaims without spec.network, and VMs cannot start; set it")
	case plugin.AllowPersistentIPs && !top.AllowPersistentIPs:
		c.warnf("allowPersistentIPs", "is not read here by KubeVirt's ipam-extensions, so VMs do not keep their addresses; move it next to plugins")
	}
}

// sharedSpace compares a with the earlier weft-ipam networks in its address space. Their leases
// never conflict, so copies of a network are fine.
func (c addressChecker) sharedSpace(a addressing, others []addressing) {
	for _, other := range others {
		if a.link == other.link {
			c.unreserved(a, other)
			c.unreserved(other, a)
			continue
		}
		for _, r := range a.ranges {
			if slices.ContainsFunc(other.ranges, r.overlaps) {
				c.warn(a.object, r.field, "the range %s overlaps that of %s on another host interface or VLAN, so both allocate from one pool; if they are separate networks, give each its own network_name", r, other.object)
				return
			}
		}
	}
}

// unreserved warns if a can allocate an address that other uses without a lease.
func (c addressChecker) unreserved(a, other addressing) {
	fixed := slices.Concat(other.gateways, other.static)
	for _, r := range a.ranges {
		if i := slices.IndexFunc(fixed, r.Contains); i >= 0 {
			c.warn(a.object, r.field, "includes %s, which is a gateway or static address of %s; add it to exclude", fixed[i], other.object)
			return
		}
	}
}

// allocates reports whether addr is in one of the ranges.
func (a addressing) allocates(addr netip.Addr) bool {
	return slices.ContainsFunc(a.ranges, func(r addrRange) bool { return r.Contains(addr) })
}
