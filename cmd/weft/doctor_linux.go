// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package main

import (
	"github.com/spf13/cobra"

	"github.com/weftnet/weft/internal/cli/doctor"
	"github.com/weftnet/weft/internal/host/kernel"
)

func describeNIC(cmd *cobra.Command, name, format string) error {
	const sysfs = "/sys"
	host, err := kernel.Open(sysfs)
	if err != nil {
		return err
	}
	defer host.Close()
	report, err := doctor.DescribeNIC(host, sysfs, name)
	if err != nil {
		return err
	}
	return write(cmd.OutOrStdout(), format, report, report.WriteTable, false)
}
