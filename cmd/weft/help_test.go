// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package main

import (
	"strings"
	"testing"

	"github.com/spf13/cobra"
)

func helpOf(t *testing.T, command string) string {
	t.Helper()
	var out strings.Builder
	if code := run(t.Context(), strings.Fields(command + " --help")[1:], &out, &out); code != 0 {
		t.Fatalf("%s --help exits with %d: %s", command, code, &out)
	}
	return out.String()
}

func TestHelpFits80Columns(t *testing.T) {
	for queue := []*cobra.Command{newRoot()}; len(queue) > 0; queue = append(queue[1:], queue[0].Commands()...) {
		command := queue[0].CommandPath()
		for line := range strings.SplitSeq(helpOf(t, command), "\n") {
			if len(line) > 80 {
				t.Errorf("%s --help has a line of %d columns: %s", command, len(line), line)
			}
		}
	}
}

func TestEachSubjectHasItsOwnHelp(t *testing.T) {
	for _, subject := range []string{"pod", "node", "vmi", "traffic"} {
		page := helpOf(t, "weft explain "+subject)
		if !strings.HasPrefix(page, "Explain "+subject) || strings.Contains(page, "--network") != (subject == "traffic") {
			t.Errorf("want only the text and flags of %s:\n%s", subject, page)
		}
	}
}

func TestNoFlagShowsTwoDefaults(t *testing.T) {
	for queue := []*cobra.Command{newRoot()}; len(queue) > 0; queue = append(queue[1:], queue[0].Commands()...) {
		for line := range strings.Lines(queue[0].LocalFlags().FlagUsages()) {
			if strings.Count(line, "(default") > 1 {
				t.Errorf("%s --help shows two defaults: %s", queue[0].CommandPath(), line)
			}
		}
	}
}

func TestLintsHelpSaysFaultsLikeItsOutput(t *testing.T) {
	if page := helpOf(t, "weft lint"); strings.Contains(page, "errors") || !strings.Contains(page, "faults") {
		t.Errorf("want faults and not errors in:\n%s", page)
	}
}

func TestRootHelpGroupsItsCommandsAndNamesTheManual(t *testing.T) {
	page := helpOf(t, "weft")
	for _, want := range []string{"Cluster Commands:\n  check", "Manifest Commands:\n  lint", "Node Commands:\n  statedb", "docs/README.md"} {
		if !strings.Contains(page, want) {
			t.Errorf("want %q in:\n%s", want, page)
		}
	}
}
