// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package main

import (
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/weftnet/weft/internal/cli"
	"github.com/weftnet/weft/internal/cli/output"
)

// outputs validates -o for commands that support only table, json and the formats in more.
func outputs(format string, more ...string) error {
	if all := append([]string{"table", "json"}, more...); !slices.Contains(all, format) {
		return cli.Usagef("unknown output %q: %s or %s", format, strings.Join(all[:len(all)-1], ", "), all[len(all)-1])
	}
	return nil
}

// write prints v in the given format. If failed is set, the command exits with code 1.
func write(w io.Writer, format string, v any, table func(io.Writer) error, failed bool) error {
	printer, err := output.NewPrinter(format)
	if err != nil {
		return err
	}
	if err := printer.Print(w, output.Result{Value: v, Table: table}); err != nil {
		return err
	}
	if failed {
		return errFound
	}
	return nil
}

// notSeen prints notes about data that is missing from the output.
func notSeen(w io.Writer, notes []string) {
	for _, note := range notes {
		fmt.Fprintf(w, "weft: not shown: %s\n", output.Cell(note))
	}
}
