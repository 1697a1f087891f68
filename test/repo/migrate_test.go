// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package repo

import (
	"os"
	"regexp"
	"slices"
	"testing"
)

// TestMigrateFromMultus is a quick check that the Weft flags in the migration guide exist.
// TestMigrationThickMultus in test/lab/e2e runs the guide's commands, and those that doctor prints.
func TestMigrateFromMultus(t *testing.T) {
	page, err := os.ReadFile("docs/migrate/multus.md")
	if err != nil {
		t.Fatal(err)
	}
	commands := regexp.MustCompile(`(?m)^    weft.*`).FindAllString(string(page), -1)
	if len(commands) == 0 {
		t.Fatal("the guide has no weft command")
	}
	literals := stringConstants(t)
	for _, command := range commands {
		for _, flag := range regexp.MustCompile(` --([a-z-]+)`).FindAllStringSubmatch(command, -1) {
			if !slices.Contains(literals, flag[1]) {
				t.Errorf("unknown flag --%s in %q", flag[1], command)
			}
		}
	}
}
