// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package agent_test

import (
	"cmp"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"net/netip"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netns"

	"github.com/weftnet/weft/internal/cli/input"
	"github.com/weftnet/weft/internal/cli/traffic"
	"github.com/weftnet/weft/internal/host/filter"
)

var (
	routeSeed     = flag.Uint64("route-seed", 1, "seed of TestExplainedRoutesAgreeWithKernel")
	routeNetworks = flag.Int("route-networks", 20, "its number of networks for each plugin version and primary network")
)

// Each answer is compared twice: from the manifests alone, and with the running pod's status.
func TestExplainedRoutesAgreeWithKernel(t *testing.T) {
	withEachPluginVersion(t, func(t *testing.T, plugins string) {
		t.Helper()
		rng := rand.New(rand.NewPCG(*routeSeed, 0))
		for _, dualStack := range []bool{false, true} {
			t.Run(fmt.Sprint("dual-stack=", dualStack), func(t *testing.T) {
				c := routeComparison{routeRig: newRouteRig(t, plugins, dualStack)}
				for range *routeNetworks {
					c.compareNetworks(drawNetworks(rng))
				}
				t.Logf("%d lookups, %d refused networks; answers from manifests %+v, with the status %+v", c.lookups, c.refused, c.planned, c.running)
				c.planned.wantChecked(t, 50)
				c.running.wantChecked(t, 66)
			})
		}
	})
}

type routeComparison struct {
	*routeRig
	refused, lookups int
	planned, running routeAnswers
}

type routeAnswers struct{ routed, unrouted, unchecked int }

// wantChecked keeps "not checked" and refused networks from being a way to pass.
func (a routeAnswers) wantChecked(t *testing.T, percent int) {
	t.Helper()
	checked := a.routed + a.unrouted
	if min(a.routed, a.unrouted) < *routeNetworks || 100*checked < percent*(checked+a.unchecked) {
		t.Errorf("got the answers %+v, want %d routed, as many unrouted, and %d%% checked", a, *routeNetworks, percent)
	}
}

// routeQuestion is about a connection that the pod opens, or about its reply from one of its addresses.
type routeQuestion struct{ peer, replyFrom netip.Addr }

func (c *routeComparison) compareNetworks(networks []routedNetwork) {
	p, err := c.startPod(networks...)
	defer c.onHost("ip address flush dev routes0 || true")
	defer c.del(p.name)
	if err != nil {
		c.refused++
		return
	}
	own := c.addressesOf(p, "net1")
	for _, q := range questionsFor(own) {
		got := c.kernelRoute(p, q)
		for manifests, count := range map[string]*routeAnswers{p.planned: &c.planned, p.running: &c.running} {
			problem, checked := c.explain(p, manifests, q)
			switch {
			case !checked:
				count.unchecked++
			case problem == "" && got.delivers(own, q.peer):
				count.routed++
			case problem != "" && !got.delivers(own, q.peer) && (got.link != "net1" || !strings.Contains(problem, "has no route")):
				count.unrouted++
			default:
				c.t.Errorf("to %s, reply from %s, running %t: the kernel takes %+v, but the reported problem is %q\n%s\n%s", q.peer, q.replyFrom,
					manifests == p.running, got, problem, networks, c.inPod("ip route show table all type unicast"))
				return
			}
		}
	}
}

func questionsFor(own []netip.Prefix) (all []routeQuestion) {
	for _, text := range slices.Concat(routesIPv4.peers, routesIPv6.peers) {
		peer := netip.MustParseAddr(text)
		for _, a := range own {
			if a.Addr().Is4() != peer.Is4() {
				continue
			}
			if opens := (routeQuestion{peer: peer}); !slices.Contains(all, opens) {
				all = append(all, opens)
			}
			if !isGroupAddress(peer) {
				all = append(all, routeQuestion{peer, a.Addr()})
			}
		}
	}
	return all
}

func isGroupAddress(ip netip.Addr) bool { return ip.IsMulticast() || ip.String() == "255.255.255.255" }

// explain asks as weft explain traffic -f does, without starting a process for each question.
func (c *routeComparison) explain(p *routedPod, manifests string, q routeQuestion) (problem string, checked bool) {
	objects, err := traffic.FromFiles(c.t.Context(), input.Options{Paths: []string{"-"}, Stdin: strings.NewReader(manifests)})
	if err != nil {
		c.t.Fatal(err)
	}
	ends := [2]traffic.End{{Pod: "default/" + p.name}, {Address: q.peer}}
	if q.replyFrom.IsValid() {
		slices.Reverse(ends[:])
	}
	e, err := objects.Explain(ends, p.network, filter.Port{})
	if err != nil && manifests == p.running {
		c.t.Fatal(err)
	}
	if err != nil { // before it runs, a pod that requests an address counts as having only that IP family
		return "", false
	}
	for _, path := range e.Paths {
		if q.replyFrom.IsValid() && cmp.Or(path.To.Address, q.replyFrom) != q.replyFrom {
			continue
		}
		if len(path.RouteProblems) > 0 {
			return path.RouteProblems[0].Message, true
		}
		checked = !strings.Contains(fmt.Sprint(e.Untested), "the routes of")
	}
	return "", checked
}

// podRoute is the kernel's answer. The zero value means that there is no route.
type podRoute struct {
	link       string
	hasGateway bool
}

// delivers assumes that only the hosts of the pod's subnets are on its link, and that no router forwards multicast.
func (r podRoute) delivers(own []netip.Prefix, peer netip.Addr) bool {
	if isGroupAddress(peer) {
		return r == podRoute{link: "net1"}
	}
	return r.link == "net1" && (r.hasGateway || slices.ContainsFunc(own, func(a netip.Prefix) bool { return a.Contains(peer) }))
}

func (c *routeComparison) kernelRoute(p *routedPod, q routeQuestion) podRoute {
	c.lookups++
	from := q.replyFrom
	if !from.IsValid() && !isGroupAddress(q.peer) {
		from = c.chosenSource(p, q.peer)
	}
	ns, err := netns.GetFromPath(p.ns.Path())
	if err != nil {
		c.t.Fatal(err)
	}
	defer ns.Close()
	handle, err := netlink.NewHandleAt(ns, syscall.NETLINK_ROUTE)
	if err != nil {
		c.t.Fatal(err)
	}
	defer handle.Close()
	routes, err := handle.RouteGetWithOptions(q.peer.AsSlice(), &netlink.RouteGetOptions{SrcAddr: from.AsSlice()})
	if errors.Is(err, syscall.ENETUNREACH) {
		return podRoute{}
	}
	if err != nil {
		c.t.Fatal(err)
	}
	link, err := handle.LinkByIndex(routes[0].LinkIndex)
	if err != nil {
		c.t.Fatal(err)
	}
	return podRoute{link: link.Attrs().Name, hasGateway: routes[0].Gw != nil}
}

// chosenSource returns the address from which the pod would connect to a peer, if any. It sends no packet.
func (c *routeComparison) chosenSource(p *routedPod, peer netip.Addr) (source netip.Addr) {
	conn := c.listen(p.ns, "", wildcardLike(peer))
	defer conn.Close()
	var to syscall.Sockaddr = &syscall.SockaddrInet6{Addr: peer.As16(), Port: 80}
	if peer.Is4() {
		to = &syscall.SockaddrInet4{Addr: peer.As4(), Port: 80}
	}
	raw, _ := conn.SyscallConn()
	raw.Control(func(fd uintptr) {
		if syscall.Connect(int(fd), to) != nil {
			return
		}
		switch name, _ := syscall.Getsockname(int(fd)); name := name.(type) {
		case *syscall.SockaddrInet4:
			source = netip.AddrFrom4(name.Addr)
		case *syscall.SockaddrInet6:
			source = netip.AddrFrom16(name.Addr)
		}
	})
	return source
}
