// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package compat_test

import (
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/weftnet/weft/internal/rule"
)

// checkSurface lists the names of doctor's checks. One that no code uses cannot be reported, and so counts as removed.
func checkSurface(t *testing.T) (items []string) {
	t.Helper()
	files, err := filepath.Glob("internal/cli/*/*.go")
	must(t, err)
	var used []string
	for _, path := range files {
		if !strings.HasSuffix(path, "_test.go") {
			used = append(used, matches("", `\bchecks\.(\w+)`, read(t, path))...)
		}
	}
	declaration := regexp.MustCompile(`(\w+) += Name\{"(.+)"\}`)
	for _, m := range declaration.FindAllStringSubmatch(read(t, "internal/cli/checks/checks.go"), -1) {
		if slices.Contains(used, m[1]) {
			items = append(items, "check "+m[2])
		}
	}
	return items
}

// ruleSurface lists the IDs of lint's rules.
func ruleSurface() (items []string) {
	for _, r := range rule.All() {
		items = append(items, "rule "+string(r.ID))
	}
	return items
}
