// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package main

import (
	"cmp"
	"context"
	"os"
	"os/signal"
	"slices"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/weftnet/weft/internal/cli/netcheck"
	"github.com/weftnet/weft/internal/kube/rest"
)

func newCheck() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "check",
		Short:   "Test a network between nodes",
		Example: "  weft check network lan",
		Args:    cobra.ArbitraryArgs,
		RunE:    runTypeSlashName,
	}
	var s sources
	var o netcheck.Options
	var format string
	s.clusterFlags(cmd)
	s.namespaceFlag(cmd, &o.Namespace)
	flags := cmd.PersistentFlags()
	flags.StringSliceVar(&o.Nodes, "node", nil, "nodes to check, separated by commas (default: all ready nodes)")
	flags.StringVarP(&o.Selector, "selector", "l", "", "label selector for the nodes")
	flags.IntVar(&o.MaxNodes, "max-nodes", 20, "check at most this many nodes; each takes one address from the network")
	flags.StringSliceVar(&o.IPs, "ip", nil, "for static or host-local IPAM: one unused address per node, such as 192.0.2.10/24")
	flags.StringVar(&o.Image, "image", "", "Weft image for the probe pods (default: the agent's image)")
	flags.DurationVar(&o.Timeout, "timeout", 2*time.Minute, "timeout for each of the two phases: starting the probe pods, and measuring")
	flags.StringVarP(&format, "output", "o", "table", "table or json")
	completeFlag(cmd, "node", func(cmd *cobra.Command) []string { return s.objectNames(cmd, rest.Nodes(), "") })
	cmd.AddCommand(&cobra.Command{
		Use:     "network NAME",
		Aliases: slices.DeleteFunc(slices.Clone(networkNames), func(name string) bool { return name == "network" }),
		Short:   "Measure reachability and MTU between nodes on a network",
		Long: `This command starts one unprivileged probe pod per node, attached to a NetworkAttachmentDefinition,
and measures the largest UDP packet that gets from each pod to each other pod. It also tests the
gateway, and whether another host uses a pod's address. For a path that fails, it names the causes that
fit the evidence. With one node it tests only the gateway and the address. The pods run in the network's namespace and
are deleted afterwards, also on Ctrl-C. If they could harm a node or another host, the command asks first on a
terminal. In a script, or if the variable CI is set, it only warns.

Exit codes: 0 the network works, 1 a problem was found or the check failed, 2 invalid usage.`,
		Example: "  weft check network lan -n shop\n  weft check network lan --node worker-1,worker-2 -o json",
		Args:    cobra.ExactArgs(1),
		RunE:    func(cmd *cobra.Command, args []string) error { return checkNetwork(cmd, &s, o, args[0], format) },
		ValidArgsFunction: func(cmd *cobra.Command, _ []string, prefix string) ([]string, cobra.ShellCompDirective) {
			return completions(s.objectNames(cmd, rest.NADs(), cmp.Or(o.Namespace, s.config().Namespace())), prefix)
		},
	}, &cobra.Command{
		Use:    "probe STEP TOKEN",
		Short:  "Run inside a probe pod",
		Hidden: true,
		Args:   cobra.ExactArgs(2),
		RunE: func(cmd *cobra.Command, args []string) error {
			return netcheck.RunStep(cmd.Context(), args[0], args[1], os.Getenv)
		},
	})
	return cmd
}

func checkNetwork(cmd *cobra.Command, s *sources, o netcheck.Options, name, format string) (err error) {
	if err := outputs(format); err != nil {
		return err
	}
	if o.Namespace, o.Network, err = qualify(name, o.Namespace, s.config().Namespace()); err != nil {
		return err
	}
	client, err := s.client()
	if err != nil {
		return err
	}
	defer client.Close()
	// Ctrl-C also ends the reader in "weft check ... 2>&1 | tee"; cleanup must survive that.
	signal.Ignore(syscall.SIGPIPE)
	o.Progress = cmd.ErrOrStderr()
	if isInteractive(cmd) {
		o.Confirm = func(ctx context.Context) bool { return confirm(ctx, cmd, "Start the probe pods anyway?") }
	}
	report, err := netcheck.Run(cmd.Context(), client, o)
	if report == nil {
		return err
	}

	// A report is printed even if the check then failed.
	writeErr := write(cmd.OutOrStdout(), format, report, report.WriteTable, len(report.Problems) > 0)
	return cmp.Or(err, writeErr)
}
