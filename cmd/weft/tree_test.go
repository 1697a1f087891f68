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
		group = ""
		last = path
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

// The manual offers this recording as one to try.
func TestExampleRecordingReplays(t *testing.T) {
	var out, errs bytes.Buffer
	if code := run(t.Context(), []string{"vmi", "replay", "-f", "../../examples/virtual-machine.yaml", "--explain"}, &out, &errs); code != 0 || errs.Len() > 0 {
		t.Fatalf("exit code %d: %s", code, errs.String())
	}
	got := strings.Join(strings.Fields(out.String()), " ")
	for _, want := range []string{
		"default 52:54:00:00:00:01 10.244.1.5 enp1s0 - domain,guest-agent 1 up",
		"storage 52:54:00:00:00:02 10.11.0.7 data0 - domain,guest-agent 1 up",
		"- 02:42:00:00:00:03 172.17.0.1 docker0 - guest-agent - -",
		"ipAddresses[0] 10.244.1.5 pod-cache pod-wins-family",
	} {
		if !strings.Contains(got, want) {
			t.Errorf("want the row %q in:\n%s", want, out.String())
		}
	}
}
