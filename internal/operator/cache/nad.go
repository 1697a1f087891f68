// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package cache

import (
	"net/netip"
	"strings"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/weftnet/weft/internal/cni/forwarding"
	"github.com/weftnet/weft/internal/cni/validate"
	"github.com/weftnet/weft/internal/ipam"
	"github.com/weftnet/weft/internal/tenant"
)

// NAD is what is cached of a NetworkAttachmentDefinition. The fields after Rules are known only with
// Features.Services.
type NAD struct {
	metav1.ObjectMeta // with annotations only for Features.Placement

	Rules      tenant.Rules
	Forwarding forwarding.Rule
	// Subnets hold all addresses that the network's IPAM assigns. Nil means that they are unknown, as with
	// DHCP.
	Subnets      []netip.Prefix
	IPAM         string       // ipam.type, if only one plugin has IPAM and that has subnets
	Static       []netip.Addr // ipam.addresses of that plugin, which have no lease
	HidingPlugin string       // see validate.HidingPlugin
	// Config is spec.config, only with Features.IPAM or Features.Placement and if Weft may lease the network's addresses.
	Config string
}

func (f Features) trimNAD(o metav1.Object, config string) *NAD {
	annotations := o.GetAnnotations()
	addressing := ipam.ReadAddressing([]byte(config))
	n := &NAD{
		ObjectMeta:   identity(o),
		Rules:        tenant.RulesOf(annotations),
		HidingPlugin: validate.HidingPlugin(config),
		Subnets:      addressing.Subnets,
		IPAM:         addressing.Type,
		Static:       addressing.Static,
		Forwarding:   forwarding.RuleOf(annotations, config),
	}
	if (f.IPAM || f.Placement) && (strings.Contains(config, "weft-ipam") || strings.Contains(config, "whereabouts")) {
		n.Config = config
	}
	if f.Placement {
		delete(annotations, corev1.LastAppliedConfigAnnotation)
		n.Annotations = annotations
		n.CreationTimestamp = o.GetCreationTimestamp()
	}
	return n
}
