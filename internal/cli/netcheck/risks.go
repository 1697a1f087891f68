// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package netcheck

import (
	"bytes"
	"cmp"
	"context"
	"errors"

	"github.com/weftnet/weft/internal/cli/cluster"
	"github.com/weftnet/weft/internal/cli/get"
	"github.com/weftnet/weft/internal/cni/netconf"
	"github.com/weftnet/weft/internal/cni/validate"
	"github.com/weftnet/weft/internal/facts"
	"github.com/weftnet/weft/internal/kube/rest"
)

// These effects of a probe pod get no warning, because any pod of the network has them and they take nothing away:
//
//   - bridge leaves a bridge that it created, with accept_ra off, and with promiscMode in promiscuous mode.
//   - ptp, and bridge with isGateway, leave IP forwarding on.
//   - firewall leaves its shared chains. bandwidth and portmap add queues or rules only for the pod's own link.
//   - ipoib, ovs and ovn-k8s-cni-overlay add a link or port until the pod is deleted.
//   - dummy, tap, tuning, vrf, sbr and route-override change only the pod.

// risk warns of harm that the probe pods may do. It does not refuse, because the check may be harmless, and a script
// cannot answer a question.
func (c *check) risk(format string, args ...any) {
	c.risky = true
	c.progress("warning: "+format, args...)
}

// weighRisks checks what the probe pods would do to their nodes, and then asks once about all risks.
func (c *check) weighRisks(ctx context.Context) error {
	if err := c.protectCalico(ctx); err != nil {
		return err
	}
	c.warnAboutGatewayNodes(ctx)
	for _, p := range c.plugins {
		for _, harm := range []string{c.takenLink(p), takenAddress(p), c.changedMode(ctx, p)} {
			if harm != "" {
				c.risk("network %s: %s", c.Network, harm)
			}
		}
	}
	if validate.NeedsPodLinks(c.nad.Config) {
		c.progress("warning: network %s builds on a pod's other interfaces, which the probe pods lack; check the networks of those instead", c.Network)
	}
	if c.risky && c.Confirm != nil && !c.Confirm(ctx) {
		return errors.New("cancelled; no probe pod was started")
	}
	return nil
}

// takenLink describes how a plugin takes a link away from the node, or returns "". A device plugin offers only unused devices.
func (c *check) takenLink(p netconf.Plugin) string {
	conf := p.Settings()
	switch traits := p.Traits(); {
	case c.resource != "" || conf.LinkInContainer || conf.LinksInContainer:
		return ""
	case traits.TakesDevice || traits.Name == "ib-sriov" || traits.Name == "bond":
		return "each probe pod takes the NAD's devices from its node, and returns them without their addresses and routes; use --node to name only nodes that do not use them"
	case traits.Stacked && conf.Mode == "passthru":
		return "in passthru mode, each probe pod takes all frames of its node's link; use --node to name only nodes that do not use that link"
	case traits.Name == "vlan":
		return "each probe pod takes the VLAN's frames from its node's link; use --node to name only nodes where no bridge or pod needs that VLAN"
	}
	return ""
}

// takenAddress describes a setting with which a plugin takes someone's address, or returns "".
func takenAddress(p netconf.Plugin) string {
	switch conf := p.Settings(); {
	case p.Bridge() != "" && conf.ForceAddress && (conf.IsGateway || conf.IsDefaultGateway):
		return "with forceAddress, each probe pod replaces the addresses of its node's bridge; check a copy of the NAD without that key"
	case p.IPAM == "dhcp" && bytes.Contains(p.Conf, []byte(`"dhcp-client-identifier"`)):
		return "the probe pods send the NAD's DHCP client ID, so they can take a running pod's lease; check a copy of the NAD without that option"
	}
	return ""
}

// changedMode describes an ipvlan network whose mode a plugin would change, or returns "". Linux keeps one mode for
// all ipvlan links of a master, and the newest link sets it.
func (c *check) changedMode(ctx context.Context, p netconf.Plugin) string {
	if p.Type != "ipvlan" || p.Settings().LinkInContainer {
		return ""
	}
	ctx, cancel := cluster.WithIdleTimeout(ctx, requestTimeout)
	defer cancel()
	nads, err := c.api.List(ctx, rest.NADs(), "")
	if err != nil {
		nads, _ = c.api.List(ctx, rest.NADs(), c.Namespace) // the check covers what the user may read
	}
	mode := func(p netconf.Plugin) string { return cmp.Or(p.Settings().Mode, "l2") }
	master := cmp.Or(c.nad.HostLink, p.Settings().Master)
	for _, nad := range nads {
		network, _ := netconf.ParseNetwork([]byte(get.ParseNetwork(nad).Config), "") // an invalid one has no pods
		for _, other := range network.Plugins {
			if other.Type == p.Type && mode(other) != mode(p) && cmp.Or(nad.Meta.Annotations[facts.HostLinkAnnotation], other.Settings().Master) == master {
				return "the probe pods switch the pods of network " + nad.Meta.Namespace + "/" + nad.Meta.Name + " to this network's ipvlan mode; give both NADs the same mode"
			}
		}
	}
	return ""
}
