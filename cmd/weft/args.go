// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package main

import (
	"cmp"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/weftnet/weft/internal/cli"
	"github.com/weftnet/weft/internal/cni/validate"
)

// group runs a command that has only subcommands: it prints help or suggests one.
func group(cmd *cobra.Command, args []string) error {
	if len(args) == 0 {
		return cmd.Help()
	}
	hint := ""
	if near := suggestions(cmd, args[0]); len(near) > 0 {
		hint = "; did you mean " + strings.Join(near, " or ") + "?"
	}
	return cli.Usagef("unknown command %q for %q%s", args[0], cmd.CommandPath(), hint)
}

// suggestions returns the subcommands that typed may stand for.
func suggestions(cmd *cobra.Command, typed string) []string {
	cmd.SuggestionsMinimumDistance = max(1, len(typed)/3)
	near := cmd.SuggestionsFor(typed)
	for _, sub := range cmd.Commands() { // cobra counts swapped letters as two edits
		if sub.IsAvailableCommand() && validate.Closest(typed, sub.Name()) != "" && !slices.Contains(near, sub.Name()) {
			near = append(near, sub.Name())
		}
	}
	return near
}

// noArgs rejects positional arguments and appends hint to the error.
func noArgs(hint string) cobra.PositionalArgs {
	return func(_ *cobra.Command, args []string) error {
		if len(args) > 0 {
			return cli.Usagef("unknown argument %q%s", args[0], hint)
		}
		return nil
	}
}

// runTypeSlashName handles kubectl's TYPE/NAME form by running the subcommand for TYPE.
func runTypeSlashName(cmd *cobra.Command, args []string) error {
	if len(args) == 0 || !strings.Contains(args[0], "/") {
		return group(cmd, args)
	}
	kind, _, _ := strings.Cut(args[0], "/")
	var names []string
	for _, arg := range args {
		name, ok := strings.CutPrefix(arg, kind+"/")
		if !ok || name == "" {
			return cli.Usagef("invalid argument %q: expected %s/NAME; one command handles one type", arg, kind)
		}
		names = append(names, name)
	}
	for _, sub := range cmd.Commands() {
		if sub.Name() == kind || sub.HasAlias(kind) {
			if err := sub.ValidateArgs(names); err != nil {
				return &cli.UsageError{Err: err}
			}
			return sub.RunE(cmd, names)
		}
	}
	return group(cmd, []string{kind})
}

// qualify splits [NAMESPACE/]NAME. A bare name is in the namespace given by flag, or else in fallback.
func qualify(arg, flag, fallback string) (namespace, name string, err error) {
	namespace, name, qualified := strings.Cut(arg, "/")
	if !qualified {
		namespace, name = cmp.Or(flag, fallback), arg
	}
	switch {
	case namespace == "" || name == "" || strings.Contains(name, "/"):
		return "", "", cli.Usagef("invalid name %q: expected NAME or NAMESPACE/NAME", arg)
	case flag != "" && flag != namespace:
		return "", "", cli.Usagef("%s is not in the namespace %s given with -n", arg, flag)
	}
	return namespace, name, nil
}

// checkTimeout validates --timeout, if the command has that flag.
func checkTimeout(cmd *cobra.Command) error {
	if timeout, err := cmd.Flags().GetDuration("timeout"); err == nil && timeout <= 0 {
		return cli.Usagef("--timeout must be positive, got %s", timeout)
	}
	return nil
}
