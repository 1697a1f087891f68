// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package plugin

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"time"

	"github.com/weftnet/weft/internal/cni/netconf"
	"github.com/weftnet/weft/internal/cni/plan"
	"github.com/weftnet/weft/internal/cni/plugin/delegate"
	"github.com/weftnet/weft/internal/cni/protocol"
	"github.com/weftnet/weft/internal/cni/results"
	"github.com/weftnet/weft/internal/facts"
	"github.com/weftnet/weft/internal/host/kernel"
	"github.com/weftnet/weft/internal/ipam"
	"github.com/weftnet/weft/internal/wake"
)

// unsilenceCommand takes the same arguments as announceCommand, and a protocol.MigrationRequest on stdin.
const unsilenceCommand = "unsilence"

const migrationPoll = 500 * time.Millisecond

// addSilently runs ADD for an interface of a migration's target pod. The silence does not stop a plugin's
// packet socket, so the link also discards all frames from the plugin's IPAM call until that plugin ends.
func (t *transaction) addSilently(ctx context.Context, a *plan.Attachment, call delegate.Call) (*results.Result, error) {
	t.silence(ctx, a)
	if err := t.replaceIPAM(ctx, &call); err != nil {
		return nil, err
	}
	if !slices.ContainsFunc(call.Network.Plugins, func(p netconf.Plugin) bool { return p.IPAM == ipam.Type || p.IPAM == ownType }) {
		return t.runner.Add(ctx, call)
	}
	admit, resume := call.Admit, func() error {
		ns, err := t.podNetns()
		if err != nil {
			return nil //nolint:nilerr // without a namespace there is no link
		}
		return ns.SetDiscarding(a.IfName, false)
	}
	call.Admit = func(plugin int) error { return errors.Join(admit(plugin), resume()) }
	r, err := t.runner.Add(ctx, call)
	return r, cmp.Or(err, resume())
}

// replaceIPAM runs the IPAM plugin of a plugin that is known to announce, and puts weft-cni in its place.
func (t *transaction) replaceIPAM(ctx context.Context, call *delegate.Call) error {
	if p := call.Network.Plugins[0]; !p.Traits().Announces || p.IPAM == ipam.Type || !facts.IPAM(p.IPAM).Configured {
		return nil
	}
	if _, err := delegate.Find(ownType, call.Path); err != nil {
		return nil //nolint:nilerr // weft-cni is installed only under the name of Multus
	}
	r, err := t.runner.AddIPAM(ctx, *call, 0)
	if err == nil {
		call.Network, err = withAlias(call.Network, 0, aliasConf{Type: ownType, Result: aliasResultOf(r), Discard: true})
	}
	return err
}

// inNetns calls f with the namespace at path, for callers that cannot use handler.podNetns.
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
	ns, err := t.podNetns()
	if err == nil {
		err = ns.SetSilent(a.IfName, true)
	}
	if err == nil {
		return
	}
	text := fmt.Sprintf("network %s, interface %s: this migration's target pod may interrupt the VM's connections: %v; "+
		"the node's kernel needs nftables with CONFIG_NF_TABLES_ARP and CONFIG_NF_TABLES_INET", a.Network, a.IfName, err)
	t.log.warn(text)
	if t.wantsReport() {
		t.mu.Lock() // concurrent attachments share the client
		defer t.mu.Unlock()
		_, _ = t.client.Migrating(ctx, protocol.MigrationRequest{Conf: t.req.stdin, Sandbox: t.req.sandbox, Warning: text}) // events are best effort
	}
}

// yieldToTarget prepares a launcher for being the source of a migration. Only on the primary interface do
// KubeVirt's bindings leave the VM's address with the pod, which outlives the VM's departure.
func (t *transaction) yieldToTarget(a *plan.Attachment) {
	if !a.Default || a.IPAM == nil || !a.IPAM.VM {
		return
	}
	ns, err := t.podNetns()
	if err == nil {
		err = ns.Yield(a.IfName)
	}
	if err != nil {
		t.log.warn(fmt.Sprintf("network %s, interface %s: this pod may interrupt the VM's connections after a migration: %v; "+
			"the node needs Linux 5.16 with CONFIG_NF_TABLES_NETDEV and CONFIG_NETFILTER_EGRESS", a.Network, a.IfName, err))
	}
}

// unsilenceLater starts the process that ends the silences when the VM has arrived. Without it, a silence
// lasts until KubeVirt renames the link, or for kernel.MaxSilence.
func (t *transaction) unsilenceLater(ifNames []string) {
	if t.conf.AgentSocket == "" {
		return
	}
	req, err := json.Marshal(protocol.MigrationRequest{Conf: t.req.stdin, Sandbox: t.req.sandbox})
	if err == nil {
		err = detach(req, unsilenceCommand, t.req.sandbox.Netns, ifNames)
	}
	if err != nil {
		t.log.warn(fmt.Sprintf("interfaces %v: may stay silent for %v: %v", ifNames, kernel.MaxSilence, err))
	}
}

// cmdUnsilence runs in the process that unsilenceLater starts. It ends early if all links are renamed, as
// by KubeVirt's bridge binding, or removed.
func cmdUnsilence(stdin io.Reader, netns string, ifNames []string) error {
	var req protocol.MigrationRequest
	if err := json.NewDecoder(stdin).Decode(&req); err != nil {
		return err
	}
	conf, _, err := netconf.Parse(req.Conf)
	if err != nil {
		return err
	}
	waiting := linksAt(netns, ifNames)
	ctx, cancel := context.WithTimeout(context.Background(), kernel.MaxSilence)
	defer cancel()
	for len(waiting) > 0 && wake.Pause(ctx, migrationPoll) {
		now := linksAt(netns, ifNames)
		maps.DeleteFunc(waiting, func(name string, link kernel.LinkID) bool { return now[name] != link })
		if ifNames = slices.Collect(maps.Keys(waiting)); len(ifNames) > 0 && arrived(ctx, conf.AgentSocket, req) {
			return inNetns(netns, func(ns *kernel.Netns) error { return takeOver(ns, ifNames, req.Sandbox.IfName, conf.AnnounceAddresses) })
		}
	}
	return ctx.Err()
}

// linksAt identifies those of the links that exist.
func linksAt(netns string, ifNames []string) map[string]kernel.LinkID {
	links := map[string]kernel.LinkID{}
	_ = inNetns(netns, func(ns *kernel.Netns) error { // without a namespace there is no link
		for _, name := range ifNames {
			if link, err := ns.Identify(name); err == nil {
				links[name] = link
			}
		}
		return nil
	})
	return links
}

// takeOver lets the pod in which the VM has arrived use the interfaces.
func takeOver(ns *kernel.Netns, ifNames []string, primary string, announce bool) (err error) {
	for _, name := range ifNames {
		if name == primary {
			_ = ns.Yield(name) // forgets what the source announced; ADD has reported any failure
		}
		err = errors.Join(err, ns.SetSilent(name, false))
	}
	if announce {
		err = errors.Join(err, announceAll(ns, ifNames))
	}
	return err
}

// arrived reports whether the agent confirms that the VM runs in the pod.
func arrived(ctx context.Context, socket string, req protocol.MigrationRequest) bool {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	client, err := protocol.Dial(ctx, socket)
	if err != nil {
		return false
	}
	defer client.Close()
	migrating, err := client.Migrating(ctx, req)
	return err == nil && !migrating
}
