// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package compat_test

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"io/fs"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// sourceSurface lists the exported API, JSON keys, log keys, metrics, event reasons, socket routes,
// annotation and label keys, field managers, environment variables and CNI error codes.
func sourceSurface(t *testing.T) (items []string) {
	t.Helper()
	structs := jsonTypes{keys: map[string][]string{}, embeds: map[string][]string{}}
	for _, root := range []string{"api", "vmistatus", "internal", "cmd"} {
		must(t, filepath.WalkDir(root, func(path string, _ fs.DirEntry, err error) error {
			dir := filepath.Dir(path)
			if err != nil || filepath.Ext(path) != ".go" || strings.HasSuffix(path, "_test.go") || strings.HasSuffix(dir, "test") {
				return err
			}
			text := read(t, path)
			file, err := parser.ParseFile(token.NewFileSet(), path, text, parser.SkipObjectResolution)
			if err != nil {
				return err
			}

			items = slices.Concat(items, logKeys(file),
				matches("key ", `"((?:[a-z0-9.]+\.(?:cncf|cilium)|weftnet\.github|v1\.multus-cni)\.io/[a-z][\w-]+)"`, text),
				matches("key weftnet.github.io/", `\bGroup \+ "/([\w-]+)"`, text),
				matches("field-manager ", `Manager += "(weft[a-z-]*)"`, text),
				matches("env ", `(?:[gG]etenv\(|withEnv\(|: +)"([A-Z]+_[A-Z_]+|KUBECONFIG)"`, text),
				matches("cni-code ", `(?m)^\t\w+ +Code = (\d+)`, text),
				matches("metric ", `"(weft_[a-z0-9_]+)"`, text),
				matches("route ", `"((?:GET|POST) /[^"]*)"`, text),
				matches("reason ", `(?i:reason|event|warn)[^"\n]*(?:"Warning", )?"([A-Z][a-z]+[A-Za-z]*)"`, text))
			structs.add(dir, file)
			ast.FileExports(file)
			if root == "api" || root == "vmistatus" {
				for _, item := range exported(file) {
					items = append(items, "api "+dir+" "+strings.TrimSpace(item))
				}
			}
			return nil
		}))
	}

	for name, own := range structs.keys {
		if len(own) > 0 {
			items = append(items, "struct "+name+" "+strings.Join(structs.all(name), " "))
		}
	}
	return slices.DeleteFunc(items, func(item string) bool { return item == "reason Warning" }) // an event type
}

var logMethod = regexp.MustCompile(`^(With|Log|(Debug|Info|Warn|Error)(Context)?)$`)

// logKeys returns the literal attribute keys of slog calls. Keys and values alternate, and end the
// argument list.
func logKeys(file *ast.File) (items []string) {
	for n := range ast.Preorder(file) {
		call, ok := n.(*ast.CallExpr)
		if !ok || call.Ellipsis.IsValid() {
			continue
		}
		if method, ok := call.Fun.(*ast.SelectorExpr); !ok || !logMethod.MatchString(method.Sel.Name) {
			continue
		}
		for i := len(call.Args) - 2; i >= 0; i -= 2 {
			items = append(items, matches("log-key ", `^"(\w+)"$`, types.ExprString(call.Args[i]))...)
		}
	}
	return items
}

// jsonTypes holds the JSON keys of package-level types, and the types of their own package that they
// embed. The keys of anonymous structs count for the type that contains them.
type jsonTypes struct{ keys, embeds map[string][]string }

func (j jsonTypes) add(dir string, file *ast.File) {
	ast.Inspect(file, func(n ast.Node) bool {
		if spec, ok := n.(*ast.TypeSpec); ok {
			name := dir + "." + spec.Name.Name
			for n := range ast.Preorder(spec) {
				field, ok := n.(*ast.Field)
				switch {
				case !ok || jsonKey(field) == "-":
				case jsonKey(field) != "":
					j.keys[name] = append(j.keys[name], jsonKey(field))
				case field.Names == nil:
					j.embeds[name] = append(j.embeds[name], dir+"."+types.ExprString(field.Type))
				}
			}
		}
		_, isFunc := n.(*ast.FuncDecl)
		return !isFunc
	})
}

// all returns the keys of a type and of those that it embeds directly.
func (j jsonTypes) all(name string) []string {
	keys := j.keys[name]
	for _, inner := range j.embeds[name] {
		keys = slices.Concat(keys, j.keys[inner])
	}
	return keys
}

func jsonKey(field *ast.Field) string {
	if field.Tag == nil {
		return ""
	}
	key, _, _ := strings.Cut(reflect.StructTag(strings.Trim(field.Tag.Value, "`")).Get("json"), ",")
	return key
}

// exported describes the declarations of a file that ast.FileExports has filtered.
func exported(file *ast.File) (items []string) {
	for _, decl := range file.Decls {
		switch d := decl.(type) {
		case *ast.FuncDecl:
			if d.Recv == nil {
				items = append(items, d.Name.Name+" "+typeString(d.Type))
			} else if recv := typeString(d.Recv.List[0].Type); ast.IsExported(strings.TrimPrefix(recv, "*")) {
				items = append(items, recv+"."+d.Name.Name+" "+typeString(d.Type))
			}
		case *ast.GenDecl:
			for i, spec := range d.Specs {
				switch s := spec.(type) {
				case *ast.TypeSpec:
					items = append(items, typeItems(s)...)
				case *ast.ValueSpec:
					for j, name := range s.Names {
						value := ""
						if d.Tok == token.CONST && s.Values == nil {
							value = " iota " + strconv.Itoa(i)
						} else if d.Tok == token.CONST {
							value = " = " + types.ExprString(s.Values[j])
						}
						items = append(items, name.Name+" "+d.Tok.String()+value)
					}
				}
			}
		}
	}
	return items
}

// typeItems lists a struct field by field, because adding a field is compatible.
func typeItems(spec *ast.TypeSpec) []string {
	s, ok := spec.Type.(*ast.StructType)
	if !ok {
		return []string{spec.Name.Name + " type " + typeString(spec.Type)}
	}
	items := []string{spec.Name.Name + " type struct"}
	for _, field := range s.Fields.List {
		if field.Names == nil {
			items = append(items, spec.Name.Name+" embeds "+typeString(field.Type))
		}
		for _, name := range field.Names {
			items = append(items, spec.Name.Name+"."+name.Name+" "+typeString(field.Type)+" "+jsonKey(field))
		}
	}
	return items
}

// typeString formats a type without parameter names.
func typeString(e ast.Expr) string {
	ast.Inspect(e, func(n ast.Node) bool {
		if f, ok := n.(*ast.FuncType); ok {
			f.Params, f.Results = unnamed(f.Params), unnamed(f.Results)
		}
		return true
	})
	return types.ExprString(e)
}

func unnamed(fields *ast.FieldList) *ast.FieldList {
	if fields == nil {
		return nil
	}
	out := &ast.FieldList{}
	for _, field := range fields.List {
		for range max(len(field.Names), 1) {
			out.List = append(out.List, &ast.Field{Type: field.Type})
		}
	}
	return out
}
