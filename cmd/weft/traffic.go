// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package main

import (
	"cmp"
	"net/netip"

	"github.com/spf13/cobra"

	"github.com/weftnet/weft/internal/cli"
	"github.com/weftnet/weft/internal/cli/traffic"
	"github.com/weftnet/weft/internal/facts"
	"github.com/weftnet/weft/internal/policy"
)

// traffic runs explain traffic FROM TO.
func (o *explainOptions) traffic(cmd *cobra.Command, args []string) error {
	if len(args) != 2 || o.port == "" {
		return cli.Usagef("explain traffic needs two pods or addresses, and --port")
	}
	port, err := policy.ParsePort(o.port)
	if err != nil {
		return cli.Usagef("--port: %w", err)
	}
	namespace := cmp.Or(o.namespace, "default")
	if len(o.files) == 0 {
		namespace = cmp.Or(o.namespace, o.config().Namespace())
	}
	ends, network, err := trafficEnds(args, o.network, namespace)
	if err != nil {
		return err
	}
	objects, err := o.trafficObjects(cmd, ends)
	if err != nil {
		return err
	}
	e, err := objects.Explain(ends, network, port)
	if err != nil {
		return err
	}
	return write(cmd.OutOrStdout(), o.output, e, e.WriteTable, !e.Allowed)
}

// trafficEnds qualifies the names. A network without a namespace is in that of the last pod.
func trafficEnds(args []string, network, namespace string) (ends [2]traffic.End, _ string, _ error) {
	home := namespace
	for i, arg := range args {
		if address, err := netip.ParseAddr(arg); err == nil {
			ends[i].Address = address.Unmap().WithZone("")
			continue
		}
		own, name, err := qualify(arg, "", namespace)
		if err != nil {
			return ends, "", err
		}
		ends[i].Pod, home = own+"/"+name, own
	}
	if network != "" && !facts.IsNAD(network) {
		network = home + "/" + network
	}
	return ends, network, nil
}

func (o *explainOptions) trafficObjects(cmd *cobra.Command, ends [2]traffic.End) (*traffic.Objects, error) {
	if len(o.files) > 0 {
		options, err := inputOptions(cmd, o.files)
		if err != nil {
			return nil, err
		}
		return traffic.FromFiles(cmd.Context(), options)
	}
	ctx, cancel := o.context(cmd)
	defer cancel()
	client, err := o.client()
	if err != nil {
		return nil, err
	}
	defer client.Close()
	return traffic.FromCluster(ctx, client, ends)
}
