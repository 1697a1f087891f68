// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package plugin

import (
	"context"
	"encoding/json"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"syscall"

	"github.com/weftnet/weft/internal/cni/netconf"
	"github.com/weftnet/weft/internal/cni/plan"
	"github.com/weftnet/weft/internal/cni/plugin/alias"
	"github.com/weftnet/weft/internal/cni/plugin/delegate"
	"github.com/weftnet/weft/internal/cni/results"
	"github.com/weftnet/weft/internal/host/statedir"
	"github.com/weftnet/weft/internal/ipam"
)

// addLeased runs the plugins of an attachment that uses weft-ipam. leased is nil if it has no ranges.
func (t *transaction) addLeased(ctx context.Context, a *plan.Attachment, leased *ipam.Result, call delegate.Call) (_ *results.Result, err error) {
	conf := alias.Conf{
		Type:      ipam.Type,
		Result:    alias.NewResult(addressesOf(a, leased), a.IPAM),
		Probe:     wantsProbe(a, leased),
		Picked:    pickedOf(a, leased),
		StayUp:    t.staysUp(a, leased),
		Contested: contestedOf(leased),
		Discard:   a.Silent(),
		Hurry:     hurries(a, leased),
	}
	checks := conf.Probe || len(conf.Picked) > 0
	if checks || len(conf.Contested) > 0 {
		if receiver, err := alias.NewReceiver(); err == nil { // otherwise the call only takes longer
			defer receiver.Close()
			call.Inherit = append(call.Inherit, receiver.Inherited)
			conf.Handback = receiver.As(syscall.Stderr + len(call.Inherit))
		}
	}
	if call.Network, err = conf.In(call.Network, a.IPAMPlugin); err != nil {
		return nil, err
	}

	r, err := t.addWith(ctx, a, leased, call)
	if err == nil {
		return r, nil
	}
	if contested := asContested(leased, err); contested != nil {
		return nil, contested
	}
	if checks {
		return nil, t.decline(ctx, a, leased, err)
	}
	return nil, err
}

// addWith runs the plugins of a prepared call.
func (t *transaction) addWith(ctx context.Context, a *plan.Attachment, leased *ipam.Result, call delegate.Call) (*results.Result, error) {
	if a.Silent() {
		return t.addSilently(ctx, a, call)
	}
	return t.addPaced(ctx, a, leased, call)
}

// staysUp reports whether an attachment's link may stay up after the default check. Setting a macvlan down waits for an
// RCU grace period with the RTNL lock held, which stalls all pods of the node. But its plugin announces only when the
// link comes up, so Weft must announce. The down also undoes a router advertisement, whose route the plugin would fail
// to add again, and which must not precede a chained plugin's MAC or sysctls.
func (t *transaction) staysUp(a *plan.Attachment, leased *ipam.Result) bool {
	onlyMacvlan := len(a.Conf.Plugins) == 1 && a.Conf.Plugins[0].Traits().Creates == "macvlan"
	return onlyMacvlan && t.announces(a) && !usesIPv6(a, leased)
}

// usesIPv6 reports whether an attachment with weft-ipam has an IPv6 address, route or requested gateway.
func usesIPv6(a *plan.Attachment, leased *ipam.Result) bool {
	type route struct{ Dst netip.Prefix }
	var routes []route
	if len(a.IPAM.Routes) > 0 && json.Unmarshal(a.IPAM.Routes, &routes) != nil {
		return true // in doubt
	}
	return slices.ContainsFunc(routes, func(r route) bool { return r.Dst.Addr().Is6() }) ||
		slices.ContainsFunc(addressesOf(a, leased), func(ip ipam.Address) bool { return ip.Address.Addr().Is6() }) ||
		slices.ContainsFunc(a.Gateways, netip.Addr.Is6)
}

// takenOver reports whether the plugin names whereabouts, but the agent has replaced whereabouts.
func (h *handler) takenOver(plugin netconf.Plugin) bool {
	if plugin.IPAM != ipam.TypeWhereabouts {
		return false
	}
	_, err := os.Stat(filepath.Join(h.conf.StateDir, statedir.TakenOver))
	return err == nil
}

// withoutWhereabouts returns the configuration for commands other than ADD. After a takeover,
// whereabouts may be uninstalled, and the agent releases the addresses of older pods.
func (h *handler) withoutWhereabouts(n netconf.Network) netconf.Network {
	for i, plugin := range n.Plugins {
		if h.takenOver(plugin) {
			n, _ = alias.Conf{Type: ipam.Type}.In(n, i) // running the plugin reports an invalid configuration
		}
	}
	return n
}
