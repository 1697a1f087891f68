// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package parity_test

import (
	"errors"
	"fmt"
	"maps"
	"net"
	"net/netip"
	"slices"
	"strings"
)

// route is a direction in which the test opens connections.
type route struct {
	name         string
	from         string   // the client's namespace
	servers      []string // the namespaces that listen
	source, dest string   // the kernel chooses an empty source
	served       string   // the server's own address, if NAT changes dest
	vrf          string   // the pod's sockets are bound to it
}

// routes returns one route for each IP version that has a destination.
func routes(name, from string, source, dest dualStack, servers ...string) (all []route) {
	for i, version := range []string{"IPv4", "IPv6"} {
		if dest[i] != "" {
			all = append(all, route{name: name + " " + version, from: from, servers: servers, source: source[i], dest: dest[i]})
		}
	}
	return all
}

// routesOf returns the routes into, out of and through a workload's pod.
func (n *node) routesOf(w workload) ([]route, error) {
	const nodeItself = "/proc/1/ns/net"
	pod := n.sandboxes[w.name].NetNS
	own, secondary, err := n.addresses(pod)
	if err != nil {
		return nil, err
	}
	neighbour := n.sandboxes[neighbourPod].NetNS
	neighbours, _, err := n.addresses(neighbour)
	if err != nil {
		return nil, err
	}

	var chosen dualStack
	outside := []string{cluster, wire}
	if w.tunnelEnd && n.exists(w.inner()) {
		outside = append(outside, w.inner())
	}
	toService := routes("to a Service", pod, chosen, service(), cluster)
	toService[0].served = remotePod()[0]

	all := slices.Concat(
		routes("from the node", nodeItself, chosen, own, pod),
		routes("from a local pod", neighbour, neighbours, own, pod),
		routes("from a remote pod", cluster, remotePod(), own, pod),
		routes("from an external client", cluster, externalClient(), own, pod),
		routes("to the node", pod, chosen, dualStack{"192.0.2.10", "2001:db8::10"}, nodeItself),
		routes("to a local pod", pod, chosen, neighbours, neighbour),
		routes("to a remote pod", pod, chosen, remotePod(), cluster),
		toService,
		routes("to the Internet", pod, chosen, internet(), outside...),
		routes("bound to the Internet", pod, own, internet(), outside...),
	)
	for _, address := range secondary {
		if router, found := routerOf(address); found {
			all = append(all,
				route{name: "from the router " + router, from: wire, servers: []string{pod}, source: router, dest: address.Addr().String(), vrf: w.vrf},
				route{name: "to the router " + router, from: pod, servers: []string{wire}, dest: router, vrf: w.vrf})
		}
	}
	if w.forwardsTo != "" && n.exists(w.inner()) {
		servers := []string{wire}
		if w.forwardsTo == internet()[0] {
			servers = outside
		}
		all = append(all, routes("through the pod", w.inner(), chosen, dualStack{w.forwardsTo}, servers...)...)
	}
	return all, nil
}

// addresses returns the addresses of eth0 in a namespace, and those of its other links.
func (n *node) addresses(netns string) (own dualStack, others []netip.Prefix, err error) {
	err = n.in(netns, func() error {
		links, err := net.Interfaces()
		for _, link := range links {
			addrs, errAddrs := link.Addrs()
			err = errors.Join(err, errAddrs)
			for _, a := range addrs {
				switch p := netip.MustParsePrefix(a.String()); {
				case !p.Addr().IsGlobalUnicast():
				case link.Name != "eth0":
					others = append(others, p)
				case p.Addr().Is4():
					own[0] = p.Addr().String()
				default:
					own[1] = p.Addr().String()
				}
			}
		}
		return err
	})
	return own, others, err
}

func routerOf(address netip.Prefix) (router string, found bool) {
	for _, text := range slices.Concat(slices.Collect(maps.Values(wireAddresses()))...) {
		if p := netip.MustParsePrefix(text); p.Masked() == address.Masked() {
			return p.Addr().String(), true
		}
	}
	return "", false
}

// connections tries TCP and UDP on each route of a workload. It returns facts of the form
// "connection: ROUTE PROTOCOL works by LINKS", where the pod's packets left through LINKS.
func (n *node) connections(w workload) ([]string, error) {
	all, err := n.routesOf(w)
	if err != nil {
		return nil, err
	}
	sent, err := n.capture(w)
	if err != nil {
		return nil, err
	}
	defer sent.close()

	var attempts []*attempt
	for _, r := range all {
		for _, protocol := range []string{"tcp", "udp"} {
			a := &attempt{route: r, protocol: protocol, port: n.nextPort(), large: slices.Contains(r.servers, n.sandboxes[w.name].NetNS)}
			defer a.close()
			if err := a.start(n); err != nil {
				return nil, err
			}
			attempts = append(attempts, a)
		}
	}
	finish(attempts)
	err = sent.read()

	var facts []string
	for _, a := range attempts {
		outcome := "fails"
		if a.works() {
			outcome = "works"
		}
		facts = append(facts, fmt.Sprintf("connection: %s %s %s by [%s]", a.name, a.protocol, outcome, strings.Join(sent.links[a.port], " ")))
	}
	return facts, err
}

// nextPort returns a server port that no other running attempt of the node has. It is not an ephemeral one,
// so it identifies the attempt's packets.
func (n *node) nextPort() uint16 { return uint16(20000 + n.ports.Add(1)%12000) }
