// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package repo

import (
	"os"
	"regexp"
	"slices"
	"testing"
)

// TestMigrateFromMultus is a quick check that the Weft flags and repository paths in the migration
// guide exist. TestMigrationThickMultus in test/lab/e2e runs the guide's commands.
func TestMigrateFromMultus(t *testing.T) {
	page, err := os.ReadFile("docs/migrate/multus.md")
	if err != nil {
		t.Fatal(err)
	}
	commands := regexp.MustCompile(`(?m)^    weft.*`).FindAllString(string(page), -1)
	paths := regexp.MustCompile(`deploy/[a-z/-]+`).FindAllString(string(page), -1)
	if len(commands) == 0 || len(paths) == 0 {
		t.Fatalf("the guide has %d weft commands and %d paths, want some of each", len(commands), len(paths))
	}
	literals := stringConstants(t)
	for _, command := range commands {
		for _, flag := range regexp.MustCompile(` --([a-z-]+)`).FindAllStringSubmatch(command, -1) {
			if !slices.Contains(literals, flag[1]) {
				t.Errorf("unknown flag --%s in %q", flag[1], command)
			}
		}
	}
	for _, path := range paths {
		if _, err := os.Stat(path); err != nil {
			t.Error(err)
		}
	}
}
