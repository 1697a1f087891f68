// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package plugin

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"syscall"

	"github.com/weftnet/weft/internal/cni/plan"
	"github.com/weftnet/weft/internal/cni/results"
	"github.com/weftnet/weft/internal/host/kernel"
)

// announceCommand is followed by a namespace's path and a link's name. Only weft-cni runs it.
const announceCommand = "announce"

// announce tells the neighbours about a secondary interface's addresses, which may have belonged to
// another MAC. Many plugins announce no IPv6 address, or announce before the link forwards.
func (t *transaction) announce(a *plan.Attachment, r *results.Result) {
	if a.Silent() {
		t.unsilenceLater(a)
	}
	if !t.conf.AnnounceAddresses || a.Default || a.Auxiliary || a.Quiet || len(r.Current.IPs) == 0 {
		return
	}
	ns, err := kernel.OpenNetns(t.req.sandbox.Netns)
	if err != nil {
		return // some runtimes have no namespace
	}
	defer ns.Close()
	if err = ns.Announce(a.IfName); errors.Is(err, kernel.ErrNotForwarding) {
		err = detach(nil, announceCommand, ns.Path(), a.IfName)
	}
	if err != nil {
		t.log.warn(fmt.Sprintf("network %s, interface %s: neighbours may use an old MAC until their caches expire: %v", a.Network, a.IfName, err))
	}
}

// announceRemaining announces the pod's interfaces again after one was removed. Linux answers ARP on any
// interface, so neighbours on a shared segment may know their addresses under the removed one's MAC.
func (c *change) announceRemaining() {
	present, err := c.present()
	if err != nil {
		c.log.warn(err.Error())
	}
	for _, p := range present {
		if a := &c.s.Attachments[p.item].Attachment; !a.Quiet {
			c.announce(a, p.r)
		}
	}
}

// detach leaves a wait to another process, so that it does not delay the pod. That process holds no
// lock or stream of this one, and ends when the link is removed.
func detach(input []byte, command, netns, ifName string) error {
	cmd := &exec.Cmd{
		Path: "/proc/self/exe", Args: []string{"weft-cni", command, netns, ifName}, Env: []string{},
		SysProcAttr: &syscall.SysProcAttr{Setsid: true},
	}
	stdin, err := cmd.StdinPipe()
	if err != nil {
		return err
	}
	if err := cmd.Start(); err != nil {
		return err
	}
	if len(input) > 0 {
		_, err = stdin.Write(input)
	}
	return errors.Join(err, stdin.Close(), cmd.Process.Release())
}

// cmdAnnounce runs in the process that announce starts.
func cmdAnnounce(netns, ifName string) error {
	ns, err := kernel.OpenNetns(netns)
	if err != nil {
		return err
	}
	defer ns.Close()
	ctx, cancel := context.WithTimeout(context.Background(), kernel.MaxForwardDelay)
	defer cancel()
	return ns.AnnounceWhenForwarding(ctx, ifName)
}
