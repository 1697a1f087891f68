// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package plugin

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"time"

	"github.com/weftnet/weft/internal/cni/netconf"
	"github.com/weftnet/weft/internal/cni/plan"
	"github.com/weftnet/weft/internal/cni/protocol"
	"github.com/weftnet/weft/internal/host/kernel"
	"github.com/weftnet/weft/internal/wake"
)

// unsilenceCommand takes the same arguments as announceCommand, and a protocol.MigrationRequest on stdin.
const unsilenceCommand = "unsilence"

const migrationPoll = 500 * time.Millisecond

// silence keeps a migration's target pod from answering for the VM, which would reset the VM's
// connections. It precedes the plugins, and goes away with the namespace, so it is not journaled.
func (t *transaction) silence(ctx context.Context, a *plan.Attachment) {
	if !a.Silent() {
		return
	}
	err := setSilent(t.req.sandbox.Netns, a.IfName, true)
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

func setSilent(netns, ifName string, silent bool) error {
	ns, err := kernel.OpenNetns(netns)
	if err != nil {
		return err
	}
	defer ns.Close()
	return ns.SetSilent(ifName, silent)
}

// unsilenceLater starts the process that ends a silence when the VM has arrived. Without it, the silence
// lasts until KubeVirt renames the link, or for kernel.MaxSilence.
func (t *transaction) unsilenceLater(a *plan.Attachment) {
	if t.conf.AgentSocket == "" {
		return
	}
	req, err := json.Marshal(protocol.MigrationRequest{Conf: t.req.stdin, Sandbox: t.req.sandbox})
	if err == nil {
		err = detach(req, unsilenceCommand, t.req.sandbox.Netns, a.IfName)
	}
	if err != nil {
		t.log.warn(fmt.Sprintf("network %s, interface %s: may stay silent for %v: %v", a.Network, a.IfName, kernel.MaxSilence, err))
	}
}

// cmdUnsilence runs in the process that unsilenceLater starts. It ends early if the link is renamed, as
// by KubeVirt's bridge binding, or removed.
func cmdUnsilence(stdin io.Reader, netns, ifName string) error {
	var req protocol.MigrationRequest
	if err := json.NewDecoder(stdin).Decode(&req); err != nil {
		return err
	}
	conf, _, err := netconf.Parse(req.Conf)
	if err != nil {
		return err
	}
	link, err := linkAt(netns, ifName)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(context.Background(), kernel.MaxSilence)
	defer cancel()
	for wake.Pause(ctx, migrationPoll) {
		if now, err := linkAt(netns, ifName); err != nil || now != link {
			return err
		}
		if arrived(ctx, conf.AgentSocket, req) {
			if err := setSilent(netns, ifName, false); err != nil || !conf.AnnounceAddresses {
				return err
			}
			return cmdAnnounce(netns, ifName)
		}
	}
	return ctx.Err()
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
