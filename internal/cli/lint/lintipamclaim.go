// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package lint

import (
	"cmp"
	"encoding/json"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/weftnet/weft/internal/cni/planner/manifests"
	"github.com/weftnet/weft/internal/cni/validate"
	"github.com/weftnet/weft/internal/ipam"
	"github.com/weftnet/weft/internal/ipam/lease"
	"github.com/weftnet/weft/internal/rule"
	"github.com/weftnet/weft/internal/tenant"
)

const (
	ipamClaimKind = "IPAMClaim"
	claimIPsField = "annotation " + ipam.ClaimAnnotation
)

// ipamClaim is an IPAMClaim and its manifest.
type ipamClaim struct {
	namespace, name string
	network, iface  string
	addrs           []netip.Addr // those that a user wrote in ipam.ClaimAnnotation
	source          manifests.Object
}

func (c ipamClaim) object() string { return ipamClaimKind + " " + c.namespace + "/" + c.name }

func (c ipamClaim) unusable(field, format string, args ...any) []Finding {
	return []Finding{locateIn(c.source, rule.UnusableIPAMClaim.At(c.object(), field, fmt.Sprintf(format, args...)))}
}

// addIPAMClaim checks what needs no NAD, and returns the claim's name in findings.
func (w *World) addIPAMClaim(o manifests.Object) (object string) {
	meta := child(o.Node, "metadata")
	c := ipamClaim{
		namespace: cmp.Or(textAt(meta, "namespace"), w.Set.Namespace, "default"),
		name:      textAt(meta, "name"),
		network:   textAt(o.Node, "spec", "network"),
		iface:     textAt(o.Node, "spec", "interface"),
		source:    o,
	}
	keys := keyChecker{Object: o, name: c.object(), metaPath: []string{"metadata", "annotations"}, known: []string{ipam.ClaimAnnotation}}
	for key := range pairs(child(meta, "annotations")) {
		keys.spelling(key)
	}
	keys.placement(o.Node, nil)
	w.found = append(w.found, keys.found...)

	var stored lease.Claim
	stored.Annotations = stringMap(child(meta, "annotations"))
	listed := child(meta, "annotations", ipam.ClaimAnnotation)
	addrs, err := ipam.ParseClaimAddresses(scalar(listed))
	switch {
	case listed != nil && len(listed.Content) > 0:
		w.found = append(w.found, c.unusable(claimIPsField, "must be a string; separate the addresses with commas")...)
	case err != nil:
		w.found = append(w.found, c.unusable(claimIPsField, "%v", err)...)
	case len(addrs) == 0 || stored.Chosen(): // the operator's copy may have addresses of earlier ranges
		c.addrs = addrs
		w.ipamClaims = append(w.ipamClaims, c)
	}
	return c.object()
}

// claimNetwork is a NAD whose addresses Weft can allocate.
type claimNetwork struct {
	*manifests.NAD

	conf       *ipam.Config
	persistent bool // allowPersistentIPs
}

// claimNetworks returns the networks by each value of spec.network that names them.
func (w *World) claimNetworks() map[string][]claimNetwork {
	byName := map[string][]claimNetwork{}
	for i := range w.Set.NADs {
		nad := &w.Set.NADs[i]
		var top struct {
			Name               string
			AllowPersistentIPs bool
		}
		_ = json.Unmarshal([]byte(nad.Config), &top) // mistakes are reported for the NAD
		confs, _ := ipam.ParseNetwork([]byte(nad.Config), nil)
		for _, conf := range confs {
			for _, name := range slices.Compact(ipam.ClaimNames(nad.Ref.Namespace+"/"+nad.Ref.Name, cmp.Or(top.Name, nad.Ref.Name))) {
				byName[name] = append(byName[name], claimNetwork{nad, conf, top.AllowPersistentIPs})
			}
		}
	}
	return byName
}

// spaceAddress is an address in one network_name.
type spaceAddress struct {
	space string
	addr  netip.Addr
}

func (w *World) checkIPAMClaims() (found []Finding) {
	if len(w.ipamClaims) == 0 {
		return nil
	}
	networks := w.claimNetworks()
	owners := map[spaceAddress]string{}
	for _, c := range w.ipamClaims {
		if len(c.addrs) == 0 {
			found = append(found, c.checkStatus(networks[c.network])...)
			continue
		}
		space, problems := w.spaceOf(c, networks[c.network])
		if problems != nil {
			found = append(found, problems...)
			continue
		}
		for _, addr := range c.addrs {
			key := spaceAddress{space, addr}
			if owner := owners[key]; owner != "" && owner != c.object() {
				found = append(found, c.unusable(claimIPsField, "%s also lists %s, so one workload cannot start; give each claim its own address", owner, addr)...)
			} else {
				owners[key] = c.object()
			}
		}
	}
	return found
}

// checkStatus warns about addresses that are only in the status of a claim that was not read from a cluster.
func (c ipamClaim) checkStatus(networks []claimNetwork) []Finding {
	if len(networks) == 0 || child(c.source.Node, "metadata", "uid") != nil || len(listAt(c.source.Node, "status", "ips")) == 0 {
		return nil
	}
	return c.unusable("status.ips", "is dropped when the claim is applied; list the addresses in the annotation %s", ipam.ClaimAnnotation)
}

// spaceOf returns the address space of a network that can serve the claim. If none can, it says why, preferably
// for the one in the claim's namespace.
func (w *World) spaceOf(c ipamClaim, networks []claimNetwork) (space string, problems []Finding) {
	if len(networks) == 0 {
		return "", c.unusable("spec.network", "%.100q names no valid %s with %s; correct it, or add the network", c.network, nadKind, ipam.Type)
	}
	if i := slices.IndexFunc(networks, func(n claimNetwork) bool { return n.Ref.Namespace == c.namespace }); i > 0 {
		networks = slices.Concat(networks[i:], networks[:i])
	}
	for _, n := range networks {
		if w.checkClaimOn(c, n) == nil {
			return n.conf.Space, nil
		}
	}
	return "", w.checkClaimOn(c, networks[0])
}

// checkClaimOn returns the first reason why a network cannot serve a claim.
func (w *World) checkClaimOn(c ipamClaim, n claimNetwork) []Finding {
	network := validate.NADObject(n.Ref)
	if err := n.Rules.Admit(c.namespace); err != nil {
		return c.unusable("spec.network", "cannot use %s: %v", network, err)
	}
	forbidden, _ := n.Rules.Forbidden() // reported for the NAD
	switch {
	case slices.Contains(forbidden, tenant.IPs), slices.Contains(w.conf.ForbiddenRequests, tenant.IPs):
		return c.unusable(claimIPsField, "requests for ips are forbidden on %s; remove the annotation, or ask an administrator to allow them", network)
	case n.persistent: // pods name their claims
	case !n.conf.Sticky:
		return c.unusable("spec.network", `%s does not use claims; set "sticky": true in its ipam`, network)
	case !strings.HasSuffix(c.name, "."+c.iface):
		return c.unusable("metadata.name", "must be the name of the pod or VM, a dot and spec.interface, as in db-0.net1")
	}
	for _, addr := range c.addrs {
		if err := ipam.CheckClaimAddress(n.conf.Ranges, addr); err != nil {
			return c.unusable(claimIPsField, "%v", err)
		}
	}
	for _, pool := range n.conf.Pools() {
		inPool := slices.DeleteFunc(slices.Clone(c.addrs), func(addr netip.Addr) bool { return !pool.Usable.Contains(addr) })
		if len(inPool) > 1 {
			return c.unusable(claimIPsField, "%s and %s are in one range, from which an interface gets one address; remove one", inPool[0], inPool[1])
		}
	}
	return nil
}
