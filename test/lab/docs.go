// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package lab

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// sourceChart stands for the manual's $CHART. It names the lab's image.
const sourceChart = "deploy/helm/weft"

// Documented returns the arguments of the first command in a page of docs/ that starts with prefix,
// without the program name. replace holds pairs of placeholders and their values.
func Documented(tb testing.TB, page, prefix string, replace ...string) []string {
	tb.Helper()
	text, err := os.ReadFile(filepath.Join(Cluster(tb).Root(), "docs", page))
	if err != nil {
		tb.Fatal(err)
	}
	for line := range strings.Lines(string(text)) {
		command, _, _ := strings.Cut(strings.TrimLeft(line, " $"), " #")
		if strings.HasPrefix(command, prefix) {
			command = strings.NewReplacer(replace...).Replace(command)
			return strings.Fields(command)[1:]
		}
	}
	tb.Fatalf("docs/%s has no command that starts with %q", page, prefix)
	return nil
}
