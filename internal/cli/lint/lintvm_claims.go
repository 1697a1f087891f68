// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package lint

import (
	"bytes"
	"fmt"
	"net"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/weftnet/weft/internal/cni/validate"
	dravalidate "github.com/weftnet/weft/internal/dra/validate"
	"github.com/weftnet/weft/internal/rule"
)

// vmClaimChecker compares a VM's resourceClaim networks with its claims. KubeVirt's webhook checks the
// VM alone, and never reads the claims.
type vmClaimChecker struct {
	workload

	object  string
	cluster *dravalidate.Cluster
	defined map[string]*dravalidate.Claim // by object name
	found   []Finding
}

// claimedNIC is an interface with the sriov binding whose network is a request of a claim.
type claimedNIC struct {
	field, networkField string
	mac                 string
	claim, request      string // claim is a name in the VM's spec.resourceClaims
}

func (w *World) checkVMClaims(cluster *dravalidate.Cluster, defined map[string]*dravalidate.Claim) (found []Finding) {
	for i := range w.Set.Pods {
		object := validate.PodObject(w.Set.Pods[i].Namespace, w.Set.Pods[i].Name)
		c := vmClaimChecker{workload: w.workloads[object], object: object, cluster: cluster, defined: defined}
		if c.manifest == nil {
			continue
		}
		for _, nic := range claimedNICs(templateOf(*c.manifest)) {
			c.check(nic)
		}
		found = append(found, c.found...)
	}
	return found
}

// claimedNICs omits interfaces with a binding plugin, which may use a device in any way.
func claimedNICs(vmi *yaml.Node) (all []claimedNIC) {
	networks := listAt(vmi, "spec", "networks")
	for i, iface := range listAt(vmi, "spec", "domain", "devices", "interfaces") {
		name := textAt(iface, "name")
		network := slices.IndexFunc(networks, func(n *yaml.Node) bool { return textAt(n, "name") == name })
		if network < 0 || child(iface, "sriov") == nil {
			continue
		}
		source := child(networks[network], "resourceClaim")
		if source == nil {
			continue
		}

		all = append(all, claimedNIC{
			field:        fmt.Sprintf("spec.domain.devices.interfaces[%d]", i),
			networkField: fmt.Sprintf("spec.networks[%d].resourceClaim", network),
			mac:          textAt(iface, "macAddress"),
			claim:        textAt(source, "claimName"),
			request:      textAt(source, "requestName"),
		})
	}
	return all
}

func (c *vmClaimChecker) check(nic claimedNIC) {
	i := slices.IndexFunc(c.claims, func(entry podClaim) bool { return entry.name == nic.claim })
	if i < 0 {
		c.warn(nic.networkField+".claimName", "%.64q is not a name in spec.resourceClaims", nic.claim)
		return
	}
	claim := c.defined[c.claims[i].ref.object()]
	if claim == nil {
		return
	}

	if !slices.ContainsFunc(claim.Requests, func(r dravalidate.Request) bool { return r.Name == nic.request }) {
		c.warn(nic.networkField+".requestName", "%s has no request %.64q", claim.Object(), nic.request)
	}
	for _, p := range c.cluster.Previews(claim) {
		if main, _, _ := strings.Cut(p.Name, "/"); main == nic.request && p.Own && !p.Invalid {
			c.checkRequest(nic, p, "request "+p.Name+" of "+claim.Object())
		}
	}
}

func (c *vmClaimChecker) checkRequest(nic claimedNIC, p dravalidate.Preview, request string) {
	if p.Several() {
		c.warn(nic.networkField+".requestName", "%s asks for several devices, but KubeVirt takes one; use one request per interface", request)
	}

	switch key := p.Config.LinkParameter(); {
	case p.VFIO:
	case key != "":
		c.warn(nic.field+".sriov", "%s moves its VF into the launcher pod, where the guest cannot use it; replace the parameter %s with driver: vfio-pci", request, key)
	case p.ClassKnown: // an unknown one may set the driver
		c.warn(nic.field+".sriov", "%s does not bind its VF for the guest; set the parameter driver: vfio-pci, "+
			"or for VFs that you bind yourself, give the pool the filter drivers: [vfio-pci]", request)
	}

	wanted, err := net.ParseMAC(nic.mac)
	given, _ := net.ParseMAC(p.Config.MAC) // empty or valid
	switch {
	case err != nil, bytes.Equal(wanted, given):
	case given == nil:
		c.warn(nic.field+".macAddress", "KubeVirt does not apply it to a claimed VF; also give %s the parameter mac: %q", request, wanted)
	default:
		c.warn(nic.field+".macAddress", "is %s, but the VF gets the mac %s from %s; use one address in both", wanted, given, request)
	}
}

// warn takes a field of the VMI, as the other findings about VMs do.
func (c *vmClaimChecker) warn(field, format string, args ...any) {
	line := c.manifest.Offset + fieldLine(templateOf(*c.manifest), field)
	f := rule.UnusableVMBinding.At(c.object, field, fmt.Sprintf(format, args...))
	c.found = append(c.found, newFinding(f, &Source{File: c.manifest.Place.File, Line: line}))
}
