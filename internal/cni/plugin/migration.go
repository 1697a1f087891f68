// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package plugin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/weftnet/weft/internal/cni/netconf"
	"github.com/weftnet/weft/internal/cni/plan"
	"github.com/weftnet/weft/internal/cni/plugin/alias"
	"github.com/weftnet/weft/internal/cni/plugin/delegate"
	"github.com/weftnet/weft/internal/cni/protocol"
	"github.com/weftnet/weft/internal/cni/results"
	"github.com/weftnet/weft/internal/facts"
	"github.com/weftnet/weft/internal/host/kernel"
	"github.com/weftnet/weft/internal/ipam"
)

// addSilently runs ADD for an interface of a migration's target pod. The silence does not stop a plugin's
// packet socket, so the link also discards all frames from the plugin's IPAM call until that plugin ends.
func (t *transaction) addSilently(ctx context.Context, a *plan.Attachment, call delegate.Call) (*results.Result, error) {
	t.silence(ctx, a)
	if err := t.replaceIPAM(ctx, &call); err != nil {
		return nil, err
	}
	callsAlias := func(plugin netconf.Plugin) bool { return plugin.IPAM == ipam.Type || plugin.IPAM == alias.StandInType }
	if !slices.ContainsFunc(call.Network.Plugins, callsAlias) {
		return t.runner.Add(ctx, call)
	}
	admit := call.Admit
	resume := func() error {
		ns, err := t.podNetns()
		if err != nil {
			return nil //nolint:nilerr // without a namespace there is no link
		}
		return ns.SetDiscarding(a.IfName, false)
	}
	call.Admit = func(plugin int) error { return errors.Join(admit(plugin), resume()) }
	r, err := t.runner.Add(ctx, call)
	resumeErr := resume() // also after a failure
	return r, cmp.Or(err, resumeErr)
}

// replaceIPAM runs the IPAM plugin of a plugin that is known to announce, and puts weft-cni in its place. An
// announcement would draw the VM's traffic to the target too early. This covers ovs and sriov with static, host-local
// or whereabouts, but not dhcp, which needs the link.
func (t *transaction) replaceIPAM(ctx context.Context, call *delegate.Call) error {
	if plugin := call.Network.Plugins[0]; !plugin.Traits().Announces || plugin.IPAM == ipam.Type || !facts.IPAM(plugin.IPAM).Configured {
		return nil
	}
	if _, err := delegate.Find(alias.StandInType, call.Path); err != nil {
		return nil //nolint:nilerr // weft-cni is installed only under the name of Multus
	}
	r, err := t.runner.AddIPAM(ctx, *call, 0)
	if err != nil {
		return err
	}
	call.Network, err = alias.Conf{Type: alias.StandInType, Result: alias.ResultOf(r), Discard: true}.In(call.Network, 0)
	return err
}

// inPod calls f with the sandbox's namespace.
func (h *handler) inPod(f func(*kernel.Netns) error) error {
	ns, err := h.podNetns()
	if err != nil {
		return err
	}
	return f(ns)
}

// inNetns calls f with the namespace at path, for callers that cannot use handler.inPod.
func inNetns(path string, f func(*kernel.Netns) error) error {
	ns, err := kernel.OpenNetns(path)
	if err != nil {
		return err
	}
	defer ns.Close()
	return f(ns)
}

// silence keeps a migration's target pod from answering for the VM, which would reset the VM's
// connections. It precedes the plugins, and goes away with the namespace, so it is not journaled.
func (t *transaction) silence(ctx context.Context, a *plan.Attachment) {
	err := t.inPod(func(ns *kernel.Netns) error { return ns.SetSilent(a.IfName, true) })
	if err == nil {
		return
	}
	text := fmt.Sprintf("network %s, interface %s: this migration's target pod may interrupt the VM's connections: %v; "+
		"the node's kernel needs nftables with CONFIG_NF_TABLES_ARP and CONFIG_NF_TABLES_INET", a.Network, a.IfName, err)
	t.log.warn(text)
	if t.wantsReport() {
		t.mu.Lock() // concurrent attachments share the client
		defer t.mu.Unlock()
		_, _ = t.client.Migrating(ctx, protocol.MigrationRequest{Conf: t.stdin, Sandbox: t.sandbox, Warning: text}) // events are best effort
	}
}

// yieldToTarget prepares a launcher for being the source of a migration. Only on the primary interface do
// KubeVirt's bindings leave the VM's address with the pod, which outlives the VM's departure.
func (t *transaction) yieldToTarget(a *plan.Attachment) {
	if !a.Default || a.IPAM == nil || !a.IPAM.VM {
		return
	}
	if err := t.inPod(func(ns *kernel.Netns) error { return ns.Yield(a.IfName) }); err != nil {
		t.log.warn(fmt.Sprintf("network %s, interface %s: this pod may interrupt the VM's connections after a migration: %v; "+
			"the node needs Linux 5.16 with CONFIG_NF_TABLES_NETDEV and CONFIG_NETFILTER_EGRESS", a.Network, a.IfName, err))
	}
}
