// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package main

import (
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/weftnet/weft/internal/cli"
	"github.com/weftnet/weft/internal/host/regular"
	"github.com/weftnet/weft/internal/vm/bundle"
)

func newVMI() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "vmi",
		Short: "Record and replay the inputs of a VM's interface status",
		Example: `  weft vmi record default/web > vm.yaml      # on its node
  weft vmi replay -f examples/virtual-machine.yaml --explain`,
		Args: cobra.ArbitraryArgs,
		RunE: group,
	}
	cmd.AddCommand(newVMIReplay(), newVMIRecord())
	return cmd
}

func newVMIReplay() *cobra.Command {
	var file, output string
	var explain bool
	cmd := &cobra.Command{
		Use:   "replay -f BUNDLE",
		Short: "Compute a VM's interface status from a recorded bundle",
		Long: `Replay computes status.interfaces from a bundle written by weft vmi record. It needs no cluster.
There is no grace period: guest data is used unless the bundle sets agentConnected: false.

Exit codes: 0 success (even with warnings), 1 invalid bundle, 2 invalid usage.`,
		Example: "  weft vmi replay -f vm.yaml\n  weft vmi replay -f examples/virtual-machine.yaml --explain\n  weft vmi replay -f vm.yaml -o json",
		Args:    noArgs("; pass the bundle with -f"),
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := outputs(output, "yaml"); err != nil {
				return err
			}
			b, err := readBundle(cmd, file)
			if err != nil {
				return err
			}
			if !b.HasDomain() {
				fmt.Fprintln(cmd.ErrOrStderr(), "weft: the bundle has no domainXML; showing the previous status")
			}
			out := b.Replay(explain)
			return write(cmd.OutOrStdout(), output, out, out.WriteTable, false)
		},
	}
	flags := cmd.Flags()
	flags.StringVarP(&file, "file", "f", "", "bundle to replay, - for standard input")
	flags.StringVarP(&output, "output", "o", "table", "table, json or yaml")
	flags.BoolVar(&explain, "explain", false, "show the source and rule of each value")
	return cmd
}

func newVMIRecord() *cobra.Command {
	var file string
	var anonymize bool
	from := &sources{}
	cmd := &cobra.Command{
		Use:   "record NAMESPACE/NAME | -f BUNDLE",
		Short: "Save the inputs of a VM's interface status for weft vmi replay",
		Long: `Record prints the inputs of a VM's interface status as a YAML bundle. Run it on the VM's node, or
use -f to rewrite an existing bundle.

--anonymize replaces IP and MAC addresses consistently, and removes VMI and pod fields that a replay
does not use, such as cloud-init passwords. Names and UIDs are kept.

Exit codes: 0 success, 1 recording failed or invalid bundle, 2 invalid usage.`,
		Example: "  weft vmi record default/web > vm.yaml      # on its node\n  weft vmi record -f vm.yaml --anonymize > report.yaml",
		Args:    cobra.MaximumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			b, err := from.record(cmd, args, file)
			if err != nil {
				return err
			}
			return writeBundle(cmd.OutOrStdout(), b, anonymize)
		},
	}
	flags := cmd.Flags()
	flags.StringVarP(&file, "file", "f", "", "existing VMI replay bundle to read instead of a VM, - for standard input")
	flags.StringVar(&from.socket, "socket", "", "debug socket of this node's agent (default: "+defaultSocket+")")
	flags.DurationVar(&from.timeout, "timeout", 30*time.Second, "time limit for the request")
	flags.BoolVar(&anonymize, "anonymize", false, "replace IP and MAC addresses with pseudonyms")
	return cmd
}

func writeBundle(w io.Writer, b *bundle.Bundle, anonymize bool) error {
	if anonymize {
		var err error
		if b, err = bundle.Anonymize(b); err != nil {
			return err
		}
	}
	text, err := b.Marshal()
	if err != nil {
		return err
	}
	if _, err := w.Write(text); err != nil {
		return fmt.Errorf("write output: %w", err)
	}
	return nil
}

// readBundle parses a file, or standard input for "-".
func readBundle(cmd *cobra.Command, file string) (*bundle.Bundle, error) {
	var text []byte
	var err error
	switch file {
	case "":
		return nil, cli.Usagef("no bundle given; pass one with -f")
	case "-":
		file = "standard input"
		text, err = io.ReadAll(io.LimitReader(cmd.InOrStdin(), bundle.MaxSize+1))
	default:
		text, err = regular.Read(file, bundle.MaxSize)
	}
	switch {
	case errors.Is(err, regular.ErrTooLarge): // an invalid bundle, not invalid usage
		return nil, err
	case errors.Is(err, regular.ErrNotRegular):
		return nil, cli.Usagef("read bundle: %w; use -f - to read from a pipe", err)
	case err != nil:
		return nil, cli.Usagef("read bundle: %w", err)
	}
	b, err := bundle.Parse(text)
	if err != nil {
		return nil, fmt.Errorf("bundle %s: %s", file, strings.ReplaceAll(err.Error(), "\n", "\nweft: bundle "+file+": "))
	}
	return b, nil
}
