// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package main

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/weftnet/weft/internal/agent/debug"
	"github.com/weftnet/weft/internal/cli"
	"github.com/weftnet/weft/internal/cli/get"
	"github.com/weftnet/weft/internal/cli/output"
	"github.com/weftnet/weft/internal/kube/rest"
	"github.com/weftnet/weft/internal/vm/bundle"
	"github.com/weftnet/weft/internal/vm/source"
)

// vmis returns the get vmis command.
func (o *getOptions) vmis() *cobra.Command {
	r := resource{
		names:   []string{"vmis", "vmi", "virtualmachineinstances", "vms", "vm", "virtualmachines"},
		kind:    "virtualmachineinstance.kubevirt.io",
		short:   "List KubeVirt VMs with their interfaces and addresses",
		example: "  weft get vmis -A\n  weft get vmi web -o wide\n  weft get vmis --libvirt qemu:///system",
		cluster: get.ListVMIs,
		agent: func(ctx context.Context, a *debug.Client, r get.Request) (output.Result, error) {
			return r.VMIResult(get.AgentVMIs(ctx, a, r.Namespace, ""))
		},
	}
	cmd := o.command(r)
	cmd.Long = `Lists VirtualMachineInstances with one row per interface. -o wide adds warnings, such as the
reason for a missing address.

The data comes from each VM's VMINetworkReport (vmi.mode: report), or from its status if it has no
report. On a node it comes from the local agent. --libvirt reads a local libvirt without Kubernetes.`
	uri := cmd.Flags().String("libvirt", "", "read this local libvirt: qemu:///system, qemu:///session or qemu+unix:///system?socket=PATH")
	cmd.RunE = func(cmd *cobra.Command, names []string) error {
		if *uri != "" {
			return o.listLibvirt(cmd, r, *uri, names)
		}
		return o.list(cmd, r, names)
	}
	return cmd
}

func (o *getOptions) listLibvirt(cmd *cobra.Command, r resource, uri string, names []string) error {
	const perDomain = 10 * time.Second
	if o.watch || o.socket != "" || o.kubeconfig != "" || o.hasSelector() {
		return cli.Usagef("--libvirt cannot be combined with --socket, --kubeconfig, --watch or selectors")
	}
	local, err := source.ParseLocal(uri, o.getenv("XDG_RUNTIME_DIR"))
	if err != nil {
		return &cli.UsageError{Err: err}
	}
	printer, err := output.NewPrinter(o.output)
	if err != nil {
		return err
	}
	printer.NoHeaders = o.noHeaders
	ctx, cancel := o.context(cmd)
	defer cancel()
	l := &listing{cmd: cmd, resource: r, printer: printer, request: get.Request{Names: names}}
	return l.print(l.request.VMIResult(get.LibvirtVMIs(ctx, local.Dial, local.Name, perDomain)))
}

// findVMI queries the local agent if there is one, and otherwise the API server.
func (s *sources) findVMI(cmd *cobra.Command, namespace, name string) (*get.VMIList, error) {
	ctx, cancel := s.context(cmd)
	defer cancel()
	var list *get.VMIList
	done, err := s.queryLocalAgent(cmd, func(agent *debug.Client) (err error) {
		list, err = get.AgentVMIs(ctx, agent, namespace, name)
		return err
	})
	if done || err != nil {
		return list, err
	}
	client, err := s.client()
	if err != nil {
		return nil, err
	}
	defer client.Close()
	return get.VMIs(ctx, get.Request{Names: []string{name}}.Select(client, rest.VMIs()), namespace, name)
}

// vmi runs explain vmi.
func (o *explainOptions) vmi(cmd *cobra.Command, namespace, name string) error {
	list, err := o.findVMI(cmd, namespace, name)
	if err != nil {
		return err
	}
	e, err := list.Explain(namespace + "/" + name)
	if err != nil {
		return err
	}
	return write(cmd.OutOrStdout(), o.output, e, e.WriteTable, !e.OK)
}

// record reads a bundle from the agent, or from a file.
func (s *sources) record(cmd *cobra.Command, args []string, file string) (*bundle.Bundle, error) {
	switch {
	case len(args) == 0 && file == "":
		return nil, cli.Usagef("specify a VMI on this node as NAMESPACE/NAME, or a bundle with -f")
	case len(args) == 0:
		return readBundle(cmd, file)
	case file != "":
		return nil, cli.Usagef("specify either NAMESPACE/NAME or -f, not both")
	}
	namespace, name, err := qualify(args[0], "", "")
	if err != nil {
		return nil, cli.Usagef("invalid VMI name %q: use NAMESPACE/NAME", args[0])
	}

	ctx, cancel := s.context(cmd)
	defer cancel()
	agent := debug.NewClient(cmp.Or(s.socket, defaultSocket))
	defer agent.Close()
	text, err := agent.RecordVMI(ctx, namespace, name)
	if err != nil {
		return nil, err
	}

	b, err := bundle.Parse(text)
	if err != nil {
		return nil, fmt.Errorf("parse the agent's bundle: %w", err)
	}
	if !b.HasDomain() {
		fmt.Fprintf(cmd.ErrOrStderr(), "weft: warning: the agent could not read the libvirt domain of %s, so the recording lacks domainXML; "+
			"run weft explain vmi %[1]s for the cause\n", args[0])
	}
	return b, nil
}
