// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package repo

import (
	"go/ast"
	"go/parser"
	"go/types"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// A receiver abbreviates its type: its letters occur in order, from the start of one of the type's words.
func TestReceiversMatchTheirTypes(t *testing.T) {
	for _, p := range packages(t) {
		for _, name := range p.GoFiles {
			file := parse(t, filepath.Join(p.Dir, name), parser.ParseComments)
			for _, decl := range file.Decls {
				method, ok := decl.(*ast.FuncDecl)
				if !ok || ast.IsGenerated(file) || method.Recv == nil || len(method.Recv.List[0].Names) == 0 {
					continue
				}
				receiver, typ := method.Recv.List[0].Names[0].Name, strings.TrimPrefix(types.ExprString(method.Recv.List[0].Type), "*")
				letters := strings.Split(strings.ToLower(receiver), "")
				abbreviation := regexp.MustCompile("(^" + letters[0] + "|" + strings.ToUpper(letters[0]) + ")(?i).*" + strings.Join(letters[1:], ".*"))
				if receiver != "_" && !abbreviation.MatchString(typ) {
					t.Errorf("%s: %s.%s has the receiver %s, want an abbreviation of the type", p.relPath(), typ, method.Name, receiver)
				}
			}
		}
	}
}
