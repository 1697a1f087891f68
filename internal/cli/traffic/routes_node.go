// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package traffic

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"

	"github.com/weftnet/weft/internal/cni/netconf"
	"github.com/weftnet/weft/internal/cni/plan"
	"github.com/weftnet/weft/internal/cni/validate"
	"github.com/weftnet/weft/internal/facts"
)

// hidingPlugin returns the link's plugin if the peer is the pod's own node, and the link passes no packets between them.
func (l link) hidingPlugin(peer End) string {
	isNode, known := l.pod.agent.HasOnLink(peer.Address, l.network.nad)
	if !known {
		isNode = inSubnets(l.possibleSubnets(), peer.Address) && slices.Contains(l.pod.object.Status.HostIPs, corev1.HostIP{IP: peer.Address.String()})
	}
	if peer.Pod != "" || !isNode {
		return ""
	}
	return validate.HidingPlugin(l.network.nad.Config)
}

// hidden reports a peer that is the pod's own node, on a link type that passes no packets between them.
func (l link) hidden(peer End) *RouteProblem {
	plugin := l.hidingPlugin(peer)
	if plugin == "" {
		return nil
	}
	return &RouteProblem{
		Pod:     l.Pod,
		Message: fmt.Sprintf("%s passes no packets between %s and the link of its own node, which has %s", plugin, l.Pod, peer.Address),
		Remedy: "use a bridge network, or give the node its own " + plugin + " interface on that link, if it has none; " +
			"that needs an unused address as a /32, the sysctls arp_filter=1 and arp_announce=2, and a route to the pods",
	}
}

// reachesNodeByPrimary reports whether the pod opens a connection to its hidden node, and Weft's rules send it through
// the primary network. It predicts kernel.Primary.Protect.
func (l link) reachesNodeByPrimary(peer End) bool {
	if !l.opens || !peer.Address.Is4() || l.hidingPlugin(peer) == "" {
		return false
	}
	return l.pod.keepsPrimaryIPv4() && l.getsNodeRules() && l.routesBySubnet(peer.Address) && l.isNodesSource(peer.Address)
}

// keepsPrimaryIPv4 reports whether Weft may protect the IPv4 routes of the pod's primary network.
func (p *Pod) keepsPrimaryIPv4() bool {
	ips := p.object.Status.PodIPs
	onlyIPv6 := len(ips) == 1 && strings.Contains(ips[0].IP, ":")
	replaced := slices.ContainsFunc(p.requests, func(r validate.Request) bool { return r.Primary })
	optedOut := p.object.Annotations[plan.KeepPrimaryAnnotation] == "false"
	return !onlyIPv6 && !replaced && !optedOut && !facts.IsLauncher(p.Labels)
}

// getsNodeRules reports whether the link is a macvlan or ipvlan that needs the rules, and whose routes stay in the pod's
// main table.
func (l link) getsNodeRules() bool {
	conf, err := netconf.ParseNetwork([]byte(l.network.nad.Config), "")
	if err != nil || len(conf.Plugins) == 0 {
		return false
	}
	first := conf.Plugins[0]
	movesRoutes := slices.ContainsFunc(conf.Plugins[1:], func(p netconf.Plugin) bool { return !p.Traits().KeepsRoutes })
	return first.Traits().Creates != "" && first.Settings().Mode != "vepa" && !movesRoutes
}

// routesBySubnet reports whether the link's route to an address is that of its subnet. If the NAD does not determine
// the routes, as with DHCP, that is assumed.
func (l link) routesBySubnet(ip netip.Addr) bool {
	subnets := l.subnets()
	if len(subnets) == 0 {
		return true
	}
	r := longest(l.mainTable(subnets), ip)
	return slices.ContainsFunc(subnets, func(s subnet) bool { return s.Prefix == r.dst })
}

// isNodesSource reports whether the node sends to the pod from this one of its addresses, which is the link's first in
// the pod's subnet. Without a report, that is assumed.
func (l link) isNodesSource(ip netip.Addr) bool {
	if l.pod.agent == nil {
		return true
	}
	subnets := l.subnets()
	for _, own := range l.pod.agent.LastReport().Addresses {
		if i := slices.Index(own, ip); i >= 0 {
			return !slices.ContainsFunc(own[:i], func(earlier netip.Addr) bool {
				return earlier.Is4() && (len(subnets) == 0 || inSubnets(subnets, earlier))
			})
		}
	}
	return true
}

// divert changes a judged path to one whose connection leaves by the primary network, and returns what is not checked.
func (p *Path) divert(from link) (untested string) {
	p.ViaPrimary = true
	p.Unless = nil // they concern this network's policies
	if !p.Allowed {
		p.Allowed = true
		p.From.NotEnforced = "the connection does not use this network"
		p.Unless = []string{"the node has an interface of its own on this network, with a route to the pod"}
	}
	return "the policies of the primary network, and whether keepPrimaryRoutes was on when " + from.Pod + " started"
}
