// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"encoding/json"
	"io"
	"os"
	"time"

	"github.com/spf13/cobra"
	"k8s.io/apimachinery/pkg/util/validation"

	"github.com/weftnet/weft/internal/cli"
	"github.com/weftnet/weft/internal/cli/ipam"
	"github.com/weftnet/weft/internal/ipam/lease"
	"github.com/weftnet/weft/internal/kube/rest"
)

// ipamFlags holds the flags of weft ipam.
type ipamFlags struct {
	sources
	options  ipam.Options
	flatFile string
}

func newIPAM() *cobra.Command {
	const common = `

Running pods keep their addresses; new pods on these networks wait until the command completes.
If it is interrupted, run it again. It needs cluster-admin permissions.

Exit codes: 0 done, 1 a problem was found or a request failed, 2 invalid usage.`
	var f ipamFlags
	cmd := &cobra.Command{
		Use:     "ipam",
		Short:   "Migrate addresses from or to whereabouts, or release those of a dead node",
		Example: "  weft ipam import --dry-run",
		Args:    cobra.ArbitraryArgs,
		RunE:    group,
	}
	f.clusterFlags(cmd)
	flags := cmd.PersistentFlags()
	flags.BoolVar(&f.options.DryRun, "dry-run", false, "check for problems and change nothing")
	flags.StringVar(&f.flatFile, "flat-file", "", "copy of the nodes' whereabouts.conf, if it sets ranges, network_name or node_slice_size")
	flags.DurationVar(&f.options.Settle, "settle", 10*time.Second, "time for requests in flight to end and for every API server to load the admission policy")
	flags.DurationVar(&f.timeout, "timeout", 15*time.Minute, "give up after this time")

	importCmd := &cobra.Command{
		Use:   "import",
		Short: "Take over whereabouts' networks and addresses",
		Long: `Import stops whereabouts with an admission policy and creates an AddressLease for each address in
use. Agents with ipam.takeOverWhereabouts then serve its networks; roll that setting out first.` + common,
		Example: "  weft ipam import --dry-run\n  weft ipam import --drop-orphans",
		Args:    noArgs(""),
		RunE:    f.run(ipam.Import),
	}
	importCmd.Flags().BoolVar(&f.options.DropOrphans, "drop-orphans", false, "free the addresses of pods that are gone or finished")
	importCmd.Flags().BoolVar(&f.options.IgnoreNodeSlices, "ignore-node-slices", false,
		"accept that every node allocates from the whole range, despite node_slice_size")

	exportCmd := &cobra.Command{
		Use:   "export",
		Short: "Return networks and addresses to whereabouts",
		Long: `Export forbids new leases in whereabouts' ranges, rebuilds its pools and reservations, and lets it
allocate again. It also cancels an incomplete import.` + common,
		Example: "  weft ipam export --dry-run\n  weft ipam export --whereabouts-namespace kube-system",
		Args:    noArgs(""),
		RunE:    f.run(ipam.Export),
	}
	exportCmd.Flags().StringVar(&f.options.Namespace, "whereabouts-namespace", "",
		"namespace in whereabouts' kubeconfig (default: that of the existing IPPools)")
	cmd.AddCommand(importCmd, exportCmd, f.newReleaseNode())
	return cmd
}

func (f *ipamFlags) newReleaseNode() *cobra.Command {
	var yes bool
	cmd := &cobra.Command{
		Use:   "release-node NODE",
		Short: "Release the addresses of a node that is powered off",
		Long: `Release-node lists the addresses that a node holds, asks for confirmation, and releases them at once.
The Node must be deleted or not ready. An IPAMClaim keeps its addresses for its next pod.

Make sure that the machine is off. If its pods are still running, other pods get duplicate addresses.

Exit codes: 0 done, 1 the node is ready, the release was not confirmed or a request failed, 2 invalid usage.`,
		Example: "  weft ipam release-node worker-3 --dry-run\n  weft ipam release-node worker-3",
		ValidArgsFunction: func(cmd *cobra.Command, args []string, prefix string) ([]string, cobra.ShellCompDirective) {
			if len(args) > 0 {
				return completions(nil, prefix)
			}
			return completions(f.objectNames(cmd, rest.Nodes(), ""), prefix)
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) != 1 || len(validation.IsDNS1123Subdomain(args[0])) > 0 {
				return cli.Usagef("expected the name of one node, got %q", args)
			}
			ctx, cancel := f.context(cmd)
			defer cancel()
			client, err := f.client()
			if err != nil {
				return err
			}
			defer client.Close()
			return ipam.ReleaseNode(ctx, lease.NewAPI(client), ipam.ReleaseOptions{
				Node:   args[0],
				DryRun: f.options.DryRun,
				Yes:    yes,
				In:     cmd.InOrStdin(),
				Out:    cmd.OutOrStdout(),
				Prompt: cmd.ErrOrStderr(),
			})
		},
	}
	cmd.Flags().BoolVar(&yes, "yes", false, "do not ask for confirmation")
	return cmd
}

func (f *ipamFlags) run(migrate func(context.Context, *rest.Client, ipam.Options) error) func(*cobra.Command, []string) error {
	return func(cmd *cobra.Command, _ []string) (err error) {
		o := f.options
		o.Out, o.Progress = cmd.OutOrStdout(), cmd.ErrOrStderr()
		if o.Settle <= 0 || o.Settle >= f.timeout {
			return cli.Usagef("--settle must be positive and less than --timeout, got %s and %s", o.Settle, f.timeout)
		}
		if o.FlatFile, err = readFlatFile(f.flatFile); err != nil {
			return err
		}
		client, err := f.client()
		if err != nil {
			return err
		}
		defer client.Close()
		ctx, cancel := context.WithTimeout(cmd.Context(), f.timeout)
		defer cancel()
		return migrate(ctx, client, o)
	}
}

func readFlatFile(name string) ([]byte, error) {
	if name == "" {
		return nil, nil
	}
	file, err := os.Open(name)
	if err != nil {
		return nil, cli.Usagef("--flat-file: %w", err)
	}
	defer file.Close()
	content, err := io.ReadAll(io.LimitReader(file, 1<<20))
	if err != nil {
		return nil, cli.Usagef("--flat-file: %w", err)
	}
	if err := json.Unmarshal(content, &struct{}{}); err != nil {
		return nil, cli.Usagef("--flat-file %s: expected a JSON object of at most 1 MiB: %w", name, err)
	}
	return content, nil
}
