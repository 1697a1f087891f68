// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

// Package alias is the program that runs as weft-ipam. It is the binary weft-cni under another name, in another
// process: weft-cni runs a network's plugin, and that plugin runs weft-ipam as its IPAM plugin.
//
// The addresses are leased by then. weft-cni puts them into the plugin's ipam section as a [Conf], which is all that
// the two programs share. The IPAM call is the only time at which the link exists and has no address, so [Run] prepares
// the link there. Each step runs only if the Conf asks for it:
//
//  1. Discard makes the link of a migration's target discard all frames. weft-cni must end that.
//  2. Hurry shortens the kernel's duplicate address detection. weft-cni must end that.
//  3. Contested fails the call unless a pod on a failed node is silent.
//  4. Probe or Picked fails the call if another host has an address.
//  5. Handback takes the packet sockets of those probes. weft-cni must close them.
//  6. The result is printed.
//
// A failure reaches weft-cni only as text in the plugin's error. See [ipam.FindConflict] and [cause.ID.Tag].
package alias

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"

	"github.com/weftnet/weft/internal/cni/cnierr"
	"github.com/weftnet/weft/internal/cni/plan"
	"github.com/weftnet/weft/internal/host/kernel"
	"github.com/weftnet/weft/internal/ipam"
)

// Called reports whether a process with the given file name and configuration is a plugin's IPAM call.
func Called(name string, stdin []byte) bool {
	if name == ipam.Type {
		return true
	}
	var conf struct{ IPAM struct{ Type string } }
	return json.Unmarshal(stdin, &conf) == nil && conf.IPAM.Type == StandInType
}

// Run answers the IPAM call of an ADD for a sandbox's link. stdin is the configuration of the calling plugin. The other
// commands have nothing to do, because the agent releases addresses.
func Run(ctx context.Context, sb plan.Sandbox, stdin []byte, stderr io.Writer) ([]byte, error) {
	var plugin struct {
		CNIVersion string `json:"cniVersion"`
		Name       string `json:"name"`
		IPAM       Conf   `json:"ipam"`
	}
	if err := json.Unmarshal(stdin, &plugin); err != nil {
		return nil, cnierr.New(cnierr.Config, ipam.Type+" configuration", "", "%w", err)
	}
	object := "network " + cnierr.Quote(plugin.Name)
	if plugin.IPAM.Result == nil {
		return nil, cnierr.New(cnierr.Config, object, "ipam.type",
			"%s received no addresses; it works only for pods that Weft attaches, with ipam.enabled set for weft-agent", ipam.Type)
	}

	out, err := plugin.IPAM.Result.encode(cmp.Or(plugin.CNIVersion, "0.1.0"))
	if err != nil {
		return nil, cnierr.New(cnierr.Config, object, "ipam.result", "%w", err)
	}

	l := link{netns: sb.Netns, name: sb.IfName, stderr: stderr}
	defer l.close(plugin.IPAM.Handback)
	return out, l.prepare(ctx, &plugin.IPAM)
}

// link is the interface that is about to get the addresses.
type link struct {
	netns, name string
	stderr      io.Writer

	opened *kernel.Netns // see do
}

// prepare runs the steps that conf asks for.
func (l *link) prepare(ctx context.Context, conf *Conf) error {
	if conf.Discard {
		if err := l.do(func(ns *kernel.Netns) error { return ns.SetDiscarding(l.name, true) }); err != nil {
			l.warn("the plugin may announce a migrating VM's addresses too early", err)
		}
	}
	if conf.Hurry {
		_ = l.do(func(ns *kernel.Netns) error { return ns.Hurry(l.name) }) // the ADD only takes longer
	}
	if len(conf.Contested) > 0 {
		if err := l.probeContested(ctx, conf.Contested, conf.Result.IPs); err != nil {
			return err
		}
	}

	switch {
	case conf.Probe:
		return l.probe(ctx, conf.Result.IPs)
	case len(conf.Picked) > 0:
		return l.probePicked(ctx, conf.Picked, conf.StayUp)
	}
	return nil
}

// do calls f with the link's namespace, which it opens on first use.
func (l *link) do(f func(*kernel.Netns) error) (err error) {
	if l.opened == nil {
		if l.opened, err = kernel.OpenNetns(l.netns); err != nil {
			return err
		}
	}
	return f(l.opened)
}

func (l *link) close(handback Handback) {
	if l.opened != nil {
		handback.send(l.opened.TakeProbeSockets())
		l.opened.Close()
	}
}

func (l *link) warn(consequence string, err error) {
	_, _ = fmt.Fprintf(l.stderr, "%s: warning: %s: %v\n", ipam.Type, consequence, err)
}
