// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package lint

import (
	"cmp"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"

	"github.com/weftnet/weft/internal/cli/cluster"
	"github.com/weftnet/weft/internal/cni/plan"
	"github.com/weftnet/weft/internal/cni/validate"
	dravalidate "github.com/weftnet/weft/internal/dra/validate"
	"github.com/weftnet/weft/internal/ipam"
	"github.com/weftnet/weft/internal/rule"
)

// podChecker finds fixed addresses and names that more than one pod or device would get.
type podChecker struct {
	*World
	networks map[plan.NADRef]*validate.Addressing
	devices  map[string][]dravalidate.Device // by claim
	scopes   map[plan.NADRef]cluster.Scope
	owners   map[addressUse][]owner // the first pod that uses each fixed address, in each space
	warnings []rule.Finding
}

// networkAddress is an IP or MAC address on one network. The network of a claimed device is unknown.
type networkAddress struct {
	network plan.NADRef
	address string
}

// addressUse keeps the VMs of a cluster apart from pods, which include their own launchers.
type addressUse struct {
	segment, address string
	storedVM         bool
}

// owner is a pod with a fixed address.
type owner struct {
	pod     string
	network plan.NADRef
}

// checkAddresses finds conflicts between networks and between pods.
func (w *World) checkAddresses(devices map[string][]dravalidate.Device) []rule.Finding {
	c := podChecker{
		World:    w,
		networks: map[plan.NADRef]*validate.Addressing{},
		devices:  devices,
		scopes:   map[plan.NADRef]cluster.Scope{},
		owners:   map[addressUse][]owner{},
	}
	var networks []*validate.Addressing
	for _, nad := range w.Set.NADs {
		a := validate.Addresses(nad.Ref, nad.Config, (&node{w: w}).read)
		c.networks[nad.Ref] = &a
		c.scopes[nad.Ref] = cluster.ScopeOf(nad.Ref.Namespace+"/"+nad.Ref.Name, nad.NAD)
		networks = append(networks, &a)
	}
	c.warnings = checkOverlaps(networks)
	for i := range w.Set.Pods {
		if pod := &w.Set.Pods[i]; !pod.HostNetwork {
			object := validate.PodObject(pod.Namespace, pod.Name)
			for _, r := range validate.Requests(&pod.Pod, w.conf.MultusNamespace) {
				c.request(object, r)
			}
			c.claims(object)
		}
	}
	return c.warnings
}

func (c *podChecker) warn(id rule.ID, pod, field, format string, args ...any) {
	c.warnings = append(c.warnings, id.At(pod, field, fmt.Sprintf(format, args...)))
}

// request checks the fixed addresses that one element of a pod's annotation leads to.
func (c *podChecker) request(pod string, r validate.Request) {
	network := cmp.Or(c.networks[r.Network], &validate.Addressing{})
	for i, ip := range r.IPs {
		host, _, _ := strings.Cut(ip, "/")
		addr, _ := netip.ParseAddr(host) // selection has validated it
		c.use(pod, fmt.Sprintf("%s.ips[%d]", r.Field, i), networkAddress{r.Network, addr.String()})
	}
	if len(r.IPs) == 0 || network.IPAM == ipam.Type {
		for _, addr := range network.Static {
			c.use(pod, r.Field, networkAddress{r.Network, addr.String()})
		}
	}
	if mac, err := net.ParseMAC(r.MAC); err == nil {
		c.use(pod, r.Field+".mac", networkAddress{r.Network, mac.String()})
	} else if mac, err := net.ParseMAC(network.MAC); err == nil {
		c.use(pod, r.Field, networkAddress{r.Network, mac.String()})
	}
}

// claims checks the names and fixed addresses that a pod's claims give its devices.
func (c *podChecker) claims(pod string) {
	const field = "spec.resourceClaims"
	claims := c.workloads[pod].claims
	named := map[string]int{} // index in claims by podIfName
	for i, entry := range claims {
		claim := entry.ref
		for _, d := range c.devices[claim.object()] {
			if !d.Certain {
				continue
			}
			if j, taken := named[d.Config.PodIfName]; taken && j != i && (claim.kind == dravalidate.KindTemplate || claims[j].ref != claim) {
				c.warn(rule.DuplicatePodIfName, pod, field, "podIfName %q applies to devices of both %s and %s; give each device its own", d.Config.PodIfName, claims[j].ref.object(), claim.object())
			} else if d.Config.PodIfName != "" {
				named[d.Config.PodIfName] = i
			}
			// Pods that name one ResourceClaim share a device, which they get in turn.
			if address := cmp.Or(d.Config.IPv4Addr, d.Config.IPv6Addr, d.Config.MAC); address != "" && claim.kind == dravalidate.KindTemplate {
				c.use(pod, field, networkAddress{address: address})
			}
		}
	}
}

// use records that pod has a fixed address, and warns if it is not the only user.
func (c *podChecker) use(pod, field string, a networkAddress) {
	workload := c.workloads[pod]
	if workload.replicas > 1 {
		c.warn(rule.FixedAddressReplicas, pod, field, "every replica gets the address %s; run one replica or allocate addresses dynamically", a.address)
	}
	if workload.replicas != 1 {
		return
	}
	if workload.surges {
		c.warn(rule.FixedAddressRollout, pod, field, "a rolling update starts the new pod while the old one still has the address %s; set spec.strategy.type to Recreate", a.address)
	}
	if hasOwnPods := workload.stored && !workload.vm; !hasOwnPods && a.network.Name != "" {
		c.checkOwners(pod, field, a)
	}
}

// checkOwners warns if another pod has a fixed address on the same segment.
func (c *podChecker) checkOwners(pod, field string, a networkAddress) {
	workload := c.workloads[pod]
	scope := c.scopes[a.network]
	use := addressUse{cmp.Or(scope.Segment, a.network.Namespace+"/"+a.network.Name), a.address, workload.stored}
	i := slices.IndexFunc(c.owners[use], func(o owner) bool { return scope.SharesSpace(c.scopes[o.network]) })
	if i < 0 {
		c.owners[use] = append(c.owners[use], owner{pod, a.network})
		return
	}

	other := c.owners[use][i]
	if theirs := c.workloads[other.pod]; theirs.namespace == workload.namespace && theirs.controller.OtherRevision(workload.controller) {
		c.warn(rule.FixedAddressRollout, pod, field, "%s of another revision also requests %s, so the rolling update cannot end; "+
			"set the Deployment's spec.strategy.type to Recreate", other.pod, a.address)
		return
	}
	c.warn(rule.DuplicateAddress, pod, field, "%s also uses %s on network %s/%s; give each pod its own address",
		other.pod, a.address, other.network.Namespace, other.network.Name)
}
