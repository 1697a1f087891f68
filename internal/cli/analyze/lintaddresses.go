// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package analyze

import (
	"cmp"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"github.com/weftnet/weft/internal/cni/plan"
	"github.com/weftnet/weft/internal/cni/planner/manifests"
	"github.com/weftnet/weft/internal/cni/selection"
	"github.com/weftnet/weft/internal/ipam"
)

// addressChecker finds address conflicts between networks and between pods.
type addressChecker struct {
	*linter
	byNAD  map[plan.NADRef]addressing
	owners map[networkAddress]string // the first pod that uses each fixed address
}

// networkAddress is an IP or MAC address on one network.
type networkAddress struct {
	network plan.NADRef
	address string
}

func (l *linter) addresses() {
	c := addressChecker{l, map[plan.NADRef]addressing{}, map[networkAddress]string{}}
	byLink, bySpace := map[string][]addressing{}, map[string][]addressing{}
	for _, nad := range l.Set.NADs {
		a := l.checkPlugins(nad)
		c.byNAD[nad.Ref] = a
		if a.ipam == ipam.Type {
			c.sharedSpace(a, bySpace[a.pool])
			bySpace[a.pool] = append(bySpace[a.pool], a)
		}
		if a.link != "" {
			c.overlap(a, byLink[a.link])
			byLink[a.link] = append(byLink[a.link], a)
		}
	}
	for i := range l.Set.Pods {
		if pod := &l.Set.Pods[i]; !pod.HostNetwork {
			elements, _, _ := selection.Parse(pod.Annotations[plan.NetworksAnnotation]) // planning reports errors
			for _, e := range elements {
				c.request(pod, e)
			}
		}
	}
}

// overlap warns once if a allocates the same addresses as another network on its link.
func (c addressChecker) overlap(a addressing, others []addressing) {
	for _, other := range others {
		for _, r := range a.ranges {
			if other.pool != a.pool && slices.ContainsFunc(other.ranges, r.overlaps) {
				c.warn(a.object, r.field, "the range %s overlaps that of %s on the same host interface, so pods can get the same address; use disjoint ranges", r, other.object)
				return
			}
		}
	}
}

// request checks the fixed addresses that one element of a pod's annotation leads to.
func (c addressChecker) request(pod *manifests.Pod, e selection.Element) {
	ref := plan.NADRef{Namespace: cmp.Or(e.Namespace, pod.Namespace), Name: e.Name}
	network, object := c.byNAD[ref], podObject(pod.Namespace, pod.Name)
	at := fmt.Sprintf("annotation %s[%d]", plan.NetworksAnnotation, e.Index)
	for i, ip := range e.IPs {
		field := fmt.Sprintf("%s.ips[%d]", at, i)
		host, _, hasLength := strings.Cut(ip, "/")
		addr, _ := netip.ParseAddr(host) // selection has validated it
		switch {
		case network.ipam == "static" && !hasLength:
			c.warn(object, field, "the static IPAM plugin needs a prefix length; write %s/LENGTH", ip)
		case network.ipam == "host-local" && len(network.ranges) > 0 && !network.allocates(addr):
			c.warn(object, field, "%s is outside the ranges %s of %s, so host-local will reject it", addr, network.ranges, network.object)
		case network.ipam == ipam.Type && hasLength && len(network.ranges) > 0 && !network.allocates(addr):
			c.warn(object, field, "%s is not a usable address of %s, so the pod gets it without a lease, in addition to an allocated one", addr, network.object)
		}
		c.use(pod, field, networkAddress{ref, addr.String()})
	}
	if len(e.IPs) == 0 || network.ipam == ipam.Type {
		for _, addr := range network.static {
			c.use(pod, at, networkAddress{ref, addr.String()})
		}
	}
	if mac, err := net.ParseMAC(e.MAC); err == nil {
		c.use(pod, at+".mac", networkAddress{ref, mac.String()})
	}
}

// use records that pod has a fixed address, and warns if it is not the only user.
func (c addressChecker) use(pod *manifests.Pod, field string, a networkAddress) {
	object := podObject(pod.Namespace, pod.Name)
	switch n := c.instances[plan.NADRef{Namespace: pod.Namespace, Name: pod.Name}]; {
	case n == 0:
	case n > 1:
		c.warn(object, field, "every replica gets the address %s; run one replica or allocate addresses dynamically", a.address)
	case c.owners[a] != "":
		c.warn(object, field, "%s also uses %s on network %s/%s; give each pod its own address", c.owners[a], a.address, a.network.Namespace, a.network.Name)
	default:
		c.owners[a] = object
	}
}

// instances returns how many pods of an object run at once, to tell none, one and several apart.
func instances(o manifests.Object) int {
	switch phase := scalar(child(o.Node, "status", "phase")); {
	case phase == "Succeeded" || phase == "Failed":
		return 0
	case o.Kind == "DaemonSet":
		return 2
	}
	n, err := strconv.Atoi(scalar(cmp.Or(child(o.Node, "spec", "replicas"), child(o.Node, "spec", "parallelism"))))
	if err != nil {
		n = 1
	}
	if n == 1 && o.Template != nil && child(o.Node, "metadata", "uid") != nil {
		return 0 // a workload in a cluster dump must not conflict with its own pod
	}
	return n
}
