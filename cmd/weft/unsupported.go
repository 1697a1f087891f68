// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

//go:build !linux

package main

import (
	"github.com/spf13/cobra"

	"github.com/weftnet/weft/internal/cli"
)

func newSandbox() *cobra.Command {
	return &cobra.Command{
		Use:                "sandbox",
		Short:              "Run pods without a cluster (Linux only)",
		DisableFlagParsing: true,
		RunE: func(*cobra.Command, []string) error {
			return cli.Usagef("the sandbox needs Linux network namespaces; weft lint and weft explain -f work on this system")
		},
	}
}

func describeNIC(*cobra.Command, string, string) error {
	return cli.Usagef("--nic must run on the Linux node that has the NIC")
}
