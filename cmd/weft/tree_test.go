// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package main

import (
	"bytes"
	"os"
	"strings"
	"testing"

	"github.com/spf13/cobra"
)

// Every command needs an example in its help and a row in the CLI reference.
func TestEveryCommandIsDocumented(t *testing.T) {
	page, err := os.ReadFile("../../docs/reference/cli.md")
	if err != nil {
		t.Fatal(err)
	}
	var rows []string
	for line := range strings.Lines(string(page)) {
		if cell, ok := strings.CutPrefix(line, "| `weft "); ok {
			rows = append(rows, strings.Fields(strings.ReplaceAll(cell, "`", " "))...)
			rows = append(rows, "\n")
		}
	}
	documented := strings.Join(rows, " ")
	seen := 0
	var walk func(cmd *cobra.Command)
	walk = func(cmd *cobra.Command) {
		if cmd.Hidden {
			return
		}
		seen++
		if !strings.Contains(cmd.Example, cmd.CommandPath()) {
			t.Errorf("%s --help has no example of it: %q", cmd.CommandPath(), cmd.Example)
		}
		for _, sub := range cmd.Commands() {
			walk(sub)
		}
		if path, _ := strings.CutPrefix(cmd.CommandPath(), "weft "); !cmd.HasSubCommands() && !has(documented, path) {
			t.Errorf("docs/reference/cli.md has no row of %s", cmd.CommandPath())
		}
	}
	walk(newRoot())
	if seen < 15 {
		t.Errorf("%d commands", seen)
	}
}

// has reports whether a row starts with the command's words.
func has(rows, path string) bool {
	group, last, nested := strings.Cut(path, " ")
	if !nested {
		group, last = "", path
	}
	for row := range strings.SplitSeq(rows, "\n") {
		words := strings.Fields(row)
		if group != "" && len(words) > 0 && words[0] == group {
			words = words[1:]
		} else if group != "" {
			continue
		}
		if len(words) == 0 {
			continue
		}
		for name := range strings.SplitSeq(words[0], `\|`) {
			if name == last {
				return true
			}
		}
	}
	return false
}

// TestReplayIsShown: docs/guides/kubevirt.md begins with what the example's replay prints.
func TestReplayIsShown(t *testing.T) {
	page, err := os.ReadFile("../../docs/guides/kubevirt.md")
	if err != nil {
		t.Fatal(err)
	}
	_, rest, begins := strings.Cut(string(page), "<!-- replay -->\n")
	shown, _, ends := strings.Cut(rest, "<!-- /replay -->\n")
	if !begins || !ends || strings.Count(shown, "\n") < 5 {
		t.Fatal("docs/guides/kubevirt.md does not show a replay")
	}
	var out, errs bytes.Buffer
	if code := run(t.Context(), []string{"vmi", "replay", "-f", "../../examples/virtual-machine.yaml", "--explain"}, &out, &errs); code != 0 || errs.Len() > 0 {
		t.Fatalf("exit code %d: %s", code, errs.String())
	}
	if !strings.HasPrefix(out.String(), strings.ReplaceAll("\n"+shown, "\n    ", "\n")[1:]) {
		t.Errorf("docs/guides/kubevirt.md shows\n%s\nand printed is\n%s", shown, out.String())
	}
}
