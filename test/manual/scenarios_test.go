// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package manual

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"io/fs"
	"path/filepath"
	"strconv"
	"testing"
)

// readers has the functions that name a part of the manual.
var readers = map[string]func(testing.TB, []string){
	"manual.Page":    func(tb testing.TB, args []string) { tb.Helper(); Page(tb, args[0]) },
	"manual.Section": func(tb testing.TB, args []string) { tb.Helper(); Section(tb, args[0], args[1]) },
	"manual.Between": func(tb testing.TB, args []string) { tb.Helper(); Between(tb, args[0], args[1], args[2]) },
	"manual.Prose":   func(tb testing.TB, args []string) { tb.Helper(); Prose(tb, args[0], args[1]) },
	"manual.Code":    func(tb testing.TB, args []string) { tb.Helper(); Code(tb, args[0], args[1]) },
	"manual.Command": func(tb testing.TB, args []string) { tb.Helper(); Command(tb, args[0], args[1]) },
}

func TestSlowScenariosFindWhatTheyRead(t *testing.T) {
	files := token.NewFileSet()
	for _, module := range []string{"../lab", "../install", "../kubevirt"} {
		calls := readerCalls(t, files, module)
		if len(calls) == 0 {
			t.Errorf("found no test in %s that reads the manual", module)
		}
		for _, call := range calls {
			t.Run(files.Position(call.Pos()).String(), func(t *testing.T) {
				var args []string
				for _, arg := range call.Args[1:] {
					text, err := strconv.Unquote(types.ExprString(arg))
					if err != nil {
						t.Fatalf("the argument %s is not a string literal, so only the slow scenario would check it", types.ExprString(arg))
					}
					args = append(args, text)
				}
				readers[types.ExprString(call.Fun)](t, args)
			})
		}
	}
}

func readerCalls(t *testing.T, files *token.FileSet, dir string) (calls []*ast.CallExpr) {
	t.Helper()
	err := filepath.WalkDir(dir, func(path string, _ fs.DirEntry, err error) error {
		if err != nil || filepath.Ext(path) != ".go" {
			return err
		}
		file, err := parser.ParseFile(files, path, nil, parser.SkipObjectResolution)
		if err != nil {
			return err
		}
		for node := range ast.Preorder(file) {
			if call, ok := node.(*ast.CallExpr); ok && readers[types.ExprString(call.Fun)] != nil {
				calls = append(calls, call)
			}
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return calls
}
