// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package repo

import (
	"go/ast"
	"go/parser"
	"go/token"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// The conformance page names only tests that exist.
func TestDriverCases(t *testing.T) {
	page, err := os.ReadFile("test/conformance/dra.md")
	if err != nil {
		t.Fatal(err)
	}
	cases := 0
	named := regexp.MustCompile("`([a-z0-9/]+)[.](Test[A-Za-z0-9]+)`")
	for line := range strings.Lines(string(page)) {
		cells := strings.Split(line, "|")
		if len(cells) < 3 || cells[2] == " Tests " || cells[2] == "---" {
			continue
		}
		name := strings.TrimSpace(cells[1])
		cases++
		tests := named.FindAllStringSubmatch(cells[len(cells)-2], -1)
		if len(tests) == 0 || len(tests) != strings.Count(cells[len(cells)-2], "`")/2 {
			t.Errorf("%s: malformed test list: %s", name, cells[len(cells)-2])
		}
		for _, test := range tests {
			if !slices.Contains(testsOf(t, test[1]), test[2]) {
				t.Errorf("%s: %s has no %s", name, test[1], test[2])
			}
		}
	}
	if cases == 0 {
		t.Error("found no cases")
	}
}

// Runtime hooks must not depend on the API server.
func TestHooksHaveNoAPIClient(t *testing.T) {
	for dep := range strings.FieldsSeq(string(goCommand(t, "list", "-deps", "./internal/dra/handover/..."))) {
		if strings.HasPrefix(dep, "k8s.io/client-go") || strings.HasPrefix(dep, "github.com/weftnet/weft/internal/kube") {
			t.Errorf("the hand-over links %s", dep)
		}
	}
}

// testsOf lists the top-level functions in a directory's test files.
func testsOf(t *testing.T, dir string) (names []string) {
	t.Helper()
	files, err := filepath.Glob(filepath.Join(dir, "*_test.go"))
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range files {
		f, err := parser.ParseFile(token.NewFileSet(), name, nil, parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}
		for _, d := range f.Decls {
			if f, ok := d.(*ast.FuncDecl); ok && f.Recv == nil {
				names = append(names, f.Name.Name)
			}
		}
	}
	return names
}
