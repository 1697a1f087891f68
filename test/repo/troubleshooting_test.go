// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package repo

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/weftnet/weft/internal/cause"
)

// stringConstants returns every string constant in the product, with format verbs replaced by "…".
func stringConstants(t *testing.T) []string {
	t.Helper()
	verb := regexp.MustCompile(`%[+#]?[a-zA-Z]`)

	var all []string
	for _, root := range []string{"internal", "cmd", "vmistatus", "api"} {
		err := filepath.WalkDir(root, func(path string, d fs.DirEntry, err error) error {
			if err != nil || d.IsDir() || !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, "_test.go") {
				return err
			}
			f, err := parser.ParseFile(token.NewFileSet(), path, nil, 0)
			if err != nil {
				return err
			}
			ast.Inspect(f, func(n ast.Node) bool {
				e, is := n.(ast.Expr)
				if !is {
					return true
				}
				s, constant := constantText(e)
				if constant {
					all = append(all, verb.ReplaceAllString(s, "…"))
				}
				return !constant
			})
			return nil
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	return all
}

// constantText is the value of a string, or of several joined.
func constantText(e ast.Expr) (string, bool) {
	switch e := e.(type) {
	case *ast.BasicLit:
		s, err := strconv.Unquote(e.Value)
		return s, err == nil && e.Kind == token.STRING
	case *ast.BinaryExpr:
		x, isX := constantText(e.X)
		y, isY := constantText(e.Y)
		return x + y, isX && isY && e.Op == token.ADD
	}
	return "", false
}

// symptomSections are the sections of the troubleshooting page whose tables list symptoms instead of messages.
var symptomSections = []string{"Find your symptom", "Look inside a pod", "Rare symptoms"}

// exampleSection tells of one failure in order, so it starts with the situation instead of a command.
const exampleSection = "Example: a pod that does not start"

// TestTroubleshooting checks that each other section starts with a command and quotes real messages.
func TestTroubleshooting(t *testing.T) {
	page, err := os.ReadFile("docs/operations/troubleshooting.md")
	if err != nil {
		t.Fatal(err)
	}
	sources := stringConstants(t)
	cli, err := os.ReadFile("docs/reference/cli.md")
	if err != nil {
		t.Fatal(err)
	}
	quoted := regexp.MustCompile("^\\| `([^`]+)` \\| .+ \\| .+ \\|$")
	command := regexp.MustCompile(`weft (get [a-z]+|doctor|explain pod|top)`)

	messages := 0
	for i, part := range strings.Split(string(page), "\n## ") {
		heading, body, _ := strings.Cut(part, "\n")
		for _, c := range command.FindAllStringSubmatch(body, -1) {
			what := strings.TrimPrefix(c[1], "get ")
			if !strings.Contains(string(cli), what) {
				t.Errorf("%s: docs/reference/cli.md has no %q", heading, c[1])
			}
		}
		if i == 0 || heading == exampleSection || slices.Contains(symptomSections, heading) {
			continue
		}
		if !strings.HasPrefix(body, "\n    ") {
			t.Errorf("%s: does not begin with a command", heading)
		}
		for line := range strings.Lines(body) {
			row := quoted.FindStringSubmatch(strings.TrimSpace(line))
			if row == nil {
				if strings.HasPrefix(line, "| ") && !strings.HasPrefix(line, "| Message |") {
					t.Errorf("%s: a row that quotes nothing: %s", heading, line)
				}
				continue
			}
			messages++
			if !containsMessage(sources, row[1]) {
				t.Errorf("%s: no source file contains %q", heading, row[1])
			}
		}
	}

	if messages == 0 {
		t.Error("the page quotes no messages")
	}
}

// containsMessage reports whether a constant contains message. Very short messages never match.
func containsMessage(sources []string, message string) bool {
	part := strings.Trim(message, "… ")
	part = strings.TrimSuffix(part, ":")
	if len(part) < 14 {
		return false
	}
	for _, s := range sources {
		if strings.Contains(s, part) {
			return true
		}
	}
	return false
}

// TestContainsMessage: the test above can fail.
func TestContainsMessage(t *testing.T) {
	sources := []string{"device … of pool …: there is none", "the pod is gone by now"}
	for message, want := range map[string]bool{
		"device … of pool …: there is none": true, "… of pool …: there is none": true, "the pod is gone by now: …": true,
		"device … of pool …: there was none": false, "device of pool: there is none": false, "is gone": false,
	} {
		if got := containsMessage(sources, message); got != want {
			t.Errorf("containsMessage(%q) = %t, want %t", message, got, want)
		}
	}
}

// A NIC that joins a bridge stops serving its addresses. Only the remedy for a pod's own veth has that command.
func TestNoMessageAddsAnUplinkWithIP(t *testing.T) {
	command := regexp.MustCompile(`ip link set .*master`)
	for _, text := range stringConstants(t) {
		if command.MatchString(text) && text != fmt.Sprintf(cause.RemedyRejoin, "…", "…") {
			t.Errorf("a message advises %q", text)
		}
	}
}
