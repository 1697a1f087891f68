// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package analyze

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/weftnet/weft/internal/cni/netconf"
	"github.com/weftnet/weft/internal/cni/planner/manifests"
	"github.com/weftnet/weft/internal/ipam"
)

// The checks in this file read configuration that belongs to other projects' plugins. They only
// warn, because the versions on a node may accept more.

// pluginConf holds the keys of common plugins that lint understands.
type pluginConf struct {
	Master, Bridge string
	VLAN, VLANID   int
	IPAM           ipamConf
}

// ipamConf holds the keys of host-local, whereabouts and static.
type ipamConf struct {
	hostLocalRange
	whereaboutsRange
	Ranges    [][]hostLocalRange
	IPRanges  []whereaboutsRange
	Addresses []struct{ Address, Gateway string }
	Routes    []struct{ Dst, GW string }
}

type hostLocalRange struct{ Subnet, RangeStart, RangeEnd, Gateway string }

type whereaboutsRange struct {
	Range   string
	Start   string `json:"range_start"`
	End     string `json:"range_end"`
	Exclude []string
}

// addrRange is a range that an IPAM plugin allocates from.
type addrRange struct {
	field string
	ipam.Interval
}

func (r addrRange) overlaps(o addrRange) bool { return r.Contains(o.First) || o.Contains(r.First) }

// addressing describes how a NAD assigns addresses.
type addressing struct {
	object string
	ipam   string // the IPAM plugin's type
	pool   string // NADs with the same pool share their allocations
	link   string // the host interface and VLAN, or "" if unknown
	ranges []addrRange
	static []netip.Addr

	gateways []netip.Addr // compared only for weft-ipam
}

// ipamChecker checks one plugin of a NAD.
type ipamChecker struct {
	*linter
	addressing
	prefix string // field path of the plugin
}

func (c *ipamChecker) warnf(field, format string, args ...any) {
	c.warn(c.object, c.prefix+field, format, args...)
}

// checkPlugins checks a NAD's plugin and IPAM settings, and returns its addressing if it has any.
func (l *linter) checkPlugins(nad manifests.NAD) (result addressing) {
	network, err := netconf.ParseNetwork([]byte(nad.Config), "")
	top, topErr := netconf.ParseObject([]byte(nad.Config))
	if err != nil || topErr != nil {
		return result // planning reports it
	}
	isList := text(top, "type") == ""
	if isList && has(top, "ipam") {
		l.warn(nadObject(nad.Ref), "spec.config ipam", "has no effect next to plugins; move it into the plugin that creates the interface")
	}
	for i, p := range network.Plugins {
		c := ipamChecker{linter: l, prefix: "spec.config ", addressing: addressing{object: nadObject(nad.Ref), ipam: p.IPAM, pool: p.IPAM}}
		if isList {
			c.prefix += fmt.Sprintf("plugins[%d].", i)
		}
		if p.IPAM == "host-local" {
			c.pool += "/" + cmp.Or(network.Name, nad.Ref.Name)
		}
		c.keys(p)
		if slices.Contains([]string{"host-local", "whereabouts", "static", ipam.Type}, p.IPAM) {
			c.settings(p)
			result = c.addressing
		}
		if p.IPAM == ipam.Type {
			c.persistentIPs(nad.Config, network.Name, p)
		}
	}
	return result
}

// keys finds misspelt and misplaced keys. Plugins ignore the case of keys.
func (c *ipamChecker) keys(p netconf.Plugin) {
	plugin, err := netconf.ParseObject(p.Conf)
	if err != nil || !netconf.RunsIPAM(p.Type) {
		return
	}
	c.spelling(plugin, "", "cniVersion name type ipam capabilities master mode mtu bridge vlan vlanId vlanQoS vlanTrunk isGateway isDefaultGateway ipMasq hairpinMode promiscMode device deviceID")
	for _, key := range []string{"subnet", "range", "ranges", "rangeStart", "rangeEnd", "gateway", "routes", "addresses"} {
		if has(plugin, key) {
			c.warnf(key, "has no effect here; move it into ipam")
		}
	}
	raw, _ := plugin.Get("ipam")
	settings, err := netconf.ParseObject(raw)
	if err != nil {
		return
	}
	if p.IPAM == "" && len(settings.Keys()) > 0 {
		c.warnf("ipam", "has no type, so pods get no address; set ipam.type")
	}
	c.spelling(settings, "ipam.", map[string]string{
		"host-local":  "subnet ranges rangeStart rangeEnd gateway routes dataDir",
		"whereabouts": "range ipRanges range_start range_end exclude gateway routes",
		"static":      "addresses routes",
	}[p.IPAM])
	if p.IPAM == "static" && has(settings, "address") {
		c.warnf("ipam.address", "has no effect here; move it into an element of ipam.addresses")
	}
}

func (c *ipamChecker) spelling(o *netconf.Object, prefix, known string) {
	for _, key := range o.Keys() {
		if want := closest(key, strings.Fields(known)...); want != "" && !strings.EqualFold(want, key) {
			c.warnf(prefix+key, "has no effect; did you mean %s?", want)
		}
	}
}

func (c *ipamChecker) settings(p netconf.Plugin) {
	var conf pluginConf
	if bad, ok := errors.AsType[*json.UnmarshalTypeError](json.Unmarshal(p.Conf, &conf)); ok {
		key := strings.ToLower(bad.Field[strings.LastIndex(bad.Field, ".")+1:])
		if strings.HasPrefix(bad.Field, "IPAM.") {
			if p.IPAM == ipam.Type {
				return // planning reports it
			}
			key = "ipam." + key
		}
		c.warnf(key, "contains a JSON %s where the plugin expects another type", bad.Value)
		return
	}
	if link := cmp.Or(conf.Master, conf.Bridge); link != "" {
		c.link = fmt.Sprint(link, " ", cmp.Or(conf.VLAN, conf.VLANID))
	}
	if p.IPAM == ipam.Type {
		c.usable(p)
		return
	}
	for i, r := range conf.IPAM.Routes {
		c.cidr(fmt.Sprintf("ipam.routes[%d].dst", i), r.Dst)
		c.addr(fmt.Sprintf("ipam.routes[%d].gw", i), r.GW, netip.Prefix{})
	}
	switch p.IPAM {
	case "host-local":
		c.hostLocal(conf.IPAM, p.Capabilities["ipRanges"])
		// A bridge is often local to its node. With a VLAN tag it rarely is.
		if slices.Contains([]string{"macvlan", "ipvlan", "vlan", "host-device", "sriov", "ib-sriov", "ipoib"}, p.Type) || conf.VLAN != 0 {
			c.warnf("ipam.type", "host-local allocates separately on each node, so pods on different nodes of this %s network can get the same address; use weft-ipam unless the cluster has one node", p.Type)
		}
	case "whereabouts":
		c.whereabouts(conf.IPAM)
		c.ranges = nil // they ignore exclude
		c.usable(p)
	default:
		for i, a := range conf.IPAM.Addresses {
			if prefix := c.cidr(fmt.Sprintf("ipam.addresses[%d].address", i), a.Address); prefix.IsValid() {
				c.static = append(c.static, prefix.Addr())
			}
			c.addr(fmt.Sprintf("ipam.addresses[%d].gateway", i), a.Gateway, netip.Prefix{})
		}
	}
}

func (c *ipamChecker) hostLocal(conf ipamConf, runtimeRanges bool) {
	check := func(at string, r hostLocalRange) {
		subnet := c.cidr(at+"subnet", r.Subnet)
		switch {
		case !subnet.IsValid():
			return
		case subnet != subnet.Masked():
			c.warnf(at+"subnet", "%s has host bits set, which host-local rejects; use %s", subnet, subnet.Masked())
		case subnet.Bits() > subnet.Addr().BitLen()-2:
			c.warnf(at+"subnet", "%s is too small for host-local; use a subnet of at least 4 addresses", subnet)
		}
		c.gateway(at+"gateway", r.Gateway, subnet)
		c.addRange(at+"subnet", subnet, c.addr(at+"rangeStart", r.RangeStart, subnet), c.addr(at+"rangeEnd", r.RangeEnd, subnet))
	}
	if conf.Subnet != "" {
		check("ipam.", conf.hostLocalRange)
	} else if len(conf.Ranges) == 0 && !runtimeRanges {
		c.warnf("ipam", "host-local has no addresses to allocate; set subnet or ranges")
	}
	for i, set := range conf.Ranges {
		for j, r := range set {
			check(fmt.Sprintf("ipam.ranges[%d][%d].", i, j), r)
		}
	}
}

func (c *ipamChecker) whereabouts(conf ipamConf) {
	check := func(at string, r whereaboutsRange) netip.Prefix {
		if start, rest, ok := strings.Cut(r.Range, "-"); ok { // FIRST-LAST/BITS
			r.Start, r.Range = start, rest
			r.End, _, _ = strings.Cut(rest, "/")
		}
		subnet := c.cidr(at+"range", r.Range)
		if subnet.IsValid() {
			c.addRange(at+"range", subnet, c.addr(at+"range_start", r.Start, subnet), c.addr(at+"range_end", r.End, subnet))
		}
		for i, excluded := range r.Exclude {
			if _, err := netip.ParseAddr(excluded); err != nil {
				c.cidr(fmt.Sprintf("%sexclude[%d]", at, i), excluded)
			}
		}
		return subnet
	}
	if conf.Range != "" {
		c.gateway("ipam.gateway", conf.Gateway, check("ipam.", conf.whereaboutsRange))
	} else if len(conf.IPRanges) == 0 {
		c.warnf("ipam", "whereabouts has no addresses to allocate; set range or ipRanges")
	}
	for i, r := range conf.IPRanges {
		check(fmt.Sprintf("ipam.ipRanges[%d].", i), r)
	}
}

// addRange records a range. An unset first or last address defaults to that of the subnet.
func (c *ipamChecker) addRange(field string, subnet netip.Prefix, first, last netip.Addr) {
	all := ipam.Span(subnet)
	r := addrRange{c.prefix + field, ipam.Interval{First: cmp.Or(first, all.First), Last: cmp.Or(last, all.Last)}}
	if r.Last.Less(r.First) {
		c.warnf(field, "the range %s ends before it starts", r)
		return
	}
	if i := slices.IndexFunc(c.ranges, r.overlaps); i >= 0 {
		c.warnf(field, "the range %s overlaps %s in the same network", r, c.ranges[i])
	}
	c.ranges = append(c.ranges, r)
}

func (c *ipamChecker) cidr(field, value string) netip.Prefix {
	prefix, err := netip.ParsePrefix(value)
	if err != nil {
		c.warnf(field, "%q is not in CIDR notation, such as 192.0.2.0/24", value)
	}
	return prefix
}

// addr parses an optional address, which must be in subnet if that is set. It returns the zero
// Addr if the address is absent or wrong.
func (c *ipamChecker) addr(field, value string, subnet netip.Prefix) netip.Addr {
	switch addr, err := netip.ParseAddr(value); {
	case value == "":
	case err != nil:
		c.warnf(field, "%q is not an IP address", value)
	case subnet.IsValid() && !subnet.Contains(addr):
		c.warnf(field, "%s is outside the subnet %s", addr, subnet.Masked())
	default:
		return addr
	}
	return netip.Addr{}
}

// gateway checks that a gateway is in the subnet or link-local.
func (c *ipamChecker) gateway(field, value string, subnet netip.Prefix) {
	if addr, _ := netip.ParseAddr(value); !addr.IsLinkLocalUnicast() {
		c.addr(field, value, subnet)
	}
}
