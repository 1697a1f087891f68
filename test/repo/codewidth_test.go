// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package repo

import (
	"maps"
	"regexp"
	"slices"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/weftnet/weft/test/manual"
)

// codeWidth is the number of characters that docs/site.css fits into a code block, in a window of 1,366 pixels.
const codeWidth = 80

// The site wraps long lines of code. That keeps a command's last flags visible, but it scrambles a table
// of output and the indentation of YAML.
func TestOutputAndYAMLFitTheSite(t *testing.T) {
	pages := sources(t, ".md")
	for _, page := range slices.Sorted(maps.Keys(pages)) {
		if !belowAny(page, "docs", "README.md", "deploy/helm/weft/README.md") {
			continue
		}
		for _, line := range linesThatMustFit(pages[page]) {
			if n := utf8.RuneCountInString(line); n > codeWidth {
				t.Errorf("%s: a line of output or YAML has %d characters, the limit is %d:\n%s", page, n, codeWidth, line)
			}
		}
	}
}

var (
	// shellStart matches a program with an argument, or the assignment of a variable.
	shellStart = regexp.MustCompile(`^(?:#.*\n)*(?:[a-z.$][\w./-]* \S|\w+=)`)
	// hereDocument matches the line that starts a here-document, and captures the word that ends it.
	hereDocument = regexp.MustCompile(`<<-?\s*['"]?(\w+)`)
)

// linesThatMustFit returns the lines of a page's code blocks that are not commands.
func linesThatMustFit(page string) (all []string) {
	for _, block := range manual.Parse("", page).Blocks {
		language, text := block.Language, block.Text
		lines := strings.Split(strings.TrimRight(text, "\n"), "\n")
		switch {
		case strings.HasPrefix(text, "$ "):
			all = append(all, slices.DeleteFunc(lines, func(line string) bool { return strings.HasPrefix(line, "$ ") })...)
		case language == "sh", language == "bash", language == "" && shellStart.MatchString(text):
			all = append(all, hereDocuments(lines)...)
		default:
			all = append(all, lines...)
		}
	}
	return all
}

// hereDocuments returns the lines of a script that are inside here-documents.
func hereDocuments(script []string) (all []string) {
	end := ""
	for _, line := range script {
		switch start := hereDocument.FindStringSubmatch(line); {
		case end == "" && start != nil:
			end = start[1]
		case line == end:
			end = ""
		case end != "":
			all = append(all, line)
		}
	}
	return all
}

func TestLinesThatMustFit(t *testing.T) {
	for page, want := range map[string]string{
		"```yaml\na:\n    b: c\n```\n":                  "a:|    b: c",
		"```text\nok  nodes\n```\n":                     "ok  nodes",
		"```sh\ncat <<'EOF'\na: b\nEOF\nls -l\n```\n":   "a: b",
		"Text\n\n    kind: Pod\n\nText\n":               "kind: Pod",
		"    NAME  IP\n":                                "NAME  IP",
		"    $ weft get pods\n    web 10.0.0.1\n":       "web 10.0.0.1",
		"    helm install weft \\\n      --wait\n":      "",
		"    # a comment\n    CHART=weft.tgz\n    ls\n": "",
		"    kubectl apply -f - <<E\n    a: b\n    E\n": "a: b",
	} {
		if got := strings.Join(linesThatMustFit(page), "|"); got != want {
			t.Errorf("%q: got %q, want %q", page, got, want)
		}
	}
}
