// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package main

import (
	"cmp"

	"github.com/spf13/cobra"

	"github.com/weftnet/weft/internal/agent/debug"
	"github.com/weftnet/weft/internal/cli"
	"github.com/weftnet/weft/internal/cli/get"
)

func newStateDB(getenv func(string) string) *cobra.Command {
	s := &sources{getenv: getenv}
	cmd := &cobra.Command{
		Use:   "statedb",
		Short: "Print this node's network devices and their allocations as JSON",
		Long: `Statedb prints the network driver's tables from this node's agent as one JSON object.
networkdriver-dra-devices lists the devices that are present. networkdriver-dra-allocations lists
those that are prepared for a claim or could not be released yet.

Exit codes: 0 success, 1 the agent is unreachable or its network driver is disabled, 2 invalid usage.`,
		Example: `  weft statedb
  weft statedb | jq '{
      inventory: .["networkdriver-dra-devices"] | map({Name, Manager}),
      allocations: .["networkdriver-dra-allocations"] |
        map({DeviceName, Manager, Pool, PodUID, ClaimUID, Config})
    }'`,
		Args: noArgs("; it prints all tables"),
		RunE: func(cmd *cobra.Command, _ []string) error {
			if s.config().Explicit() {
				return cli.Usagef("statedb reads from the agent, not the API server; run it on the node")
			}
			ctx, cancel := s.context(cmd)
			defer cancel()
			client := debug.NewClient(cmp.Or(s.socket, defaultSocket))
			defer client.Close()
			return get.StateDB(ctx, client, cmd.OutOrStdout())
		},
	}
	s.flags(cmd)
	return cmd
}
