// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package cache

import (
	"encoding/json"
	"net/netip"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/weftnet/weft/internal/cni/validate"
	"github.com/weftnet/weft/internal/ipam"
	"github.com/weftnet/weft/internal/tenant"
)

// NAD is what is cached of a NetworkAttachmentDefinition. The fields after Rules are known only with
// Features.Services.
type NAD struct {
	metav1.ObjectMeta // with annotations only for Features.Placement

	Rules tenant.Rules
	// Subnets hold all addresses that the network's IPAM assigns. Nil means that they are unknown, as with
	// DHCP.
	Subnets      []netip.Prefix
	IPAM         string       // ipam.type, if only one plugin has IPAM and that has subnets
	Static       []netip.Addr // ipam.addresses of that plugin, which have no lease
	HidingPlugin string       // see validate.HidingPlugin
	// Config is spec.config, only with Features.IPAM and if Weft may lease the network's addresses.
	Config string
}

func (f Features) trimNAD(o metav1.Object, config string) *NAD {
	annotations := o.GetAnnotations()
	n := &NAD{ObjectMeta: identity(o), Rules: tenant.RulesOf(annotations), HidingPlugin: validate.HidingPlugin(config)}
	n.readIPAM(config)
	if f.IPAM && (strings.Contains(config, "weft-ipam") || strings.Contains(config, "whereabouts")) {
		n.Config = config
	}
	if f.Placement {
		delete(annotations, corev1.LastAppliedConfigAnnotation)
		n.Annotations, n.CreationTimestamp = annotations, o.GetCreationTimestamp()
	}
	return n
}

// addressing has the keys that name subnets in an ipam section of host-local, whereabouts or weft-ipam.
type addressing struct {
	Type, Range, Subnet, Address string
	IPRanges, Addresses          []addressing
	Ranges                       [][]addressing
}

func (a addressing) subnets() (all []netip.Prefix) {
	for _, text := range []string{a.Range, a.Subnet, a.Address} {
		if subnet, err := netip.ParsePrefix(text[strings.LastIndexByte(text, '-')+1:]); err == nil { // also FIRST-LAST/BITS
			all = append(all, subnet)
		}
	}
	for _, inner := range slices.Concat(a.IPRanges, a.Addresses, slices.Concat(a.Ranges...)) {
		all = append(all, inner.subnets()...)
	}
	return all
}

func (n *NAD) readIPAM(config string) {
	type plugin struct {
		IPAM    addressing
		Plugins []plugin
	}
	var top plugin
	_ = json.Unmarshal([]byte(config), &top) // no pod attaches to an invalid network
	plugins := slices.DeleteFunc(append(top.Plugins, top), func(p plugin) bool { return p.IPAM.Type == "" })
	for _, p := range plugins {
		if !slices.Contains([]string{"host-local", ipam.TypeWhereabouts, ipam.Type}, p.IPAM.Type) {
			n.Subnets = nil
			return
		}
		n.Subnets = append(n.Subnets, p.IPAM.subnets()...)
	}
	if len(plugins) == 1 {
		n.IPAM = plugins[0].IPAM.Type
		for _, static := range (addressing{Addresses: plugins[0].IPAM.Addresses}).subnets() {
			n.Static = append(n.Static, static.Addr())
		}
	}
}
