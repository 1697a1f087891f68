// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

// Package manual reads the manual for tests: its pages, their sections, and fenced and indented code blocks.
//
// A page is named by its path below docs/, such as "guides/lan.md" or "../README.md". Whatever is missing or empty
// fails the test.
//
// Tests in other modules, which make test does not run, must pass string literals to Page, Section, Between, Prose,
// Code and Command. This package's test repeats those calls, so that it notices when an edit breaks a slow scenario.
package manual

import (
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// startDir is read before any test changes the working directory.
var startDir, _ = os.Getwd() // without it, docsDir fails

func docsDir(tb testing.TB) string {
	tb.Helper()
	for dir := startDir; dir != filepath.Dir(dir); dir = filepath.Dir(dir) {
		if _, err := os.Stat(filepath.Join(dir, "mkdocs.yml")); err == nil {
			return filepath.Join(dir, "docs")
		}
	}
	tb.Fatalf("%s is not inside the Weft repository", startDir)
	return ""
}

// Pages returns the pages in docs/, and the READMEs that users read.
func Pages(tb testing.TB) (all []Part) {
	tb.Helper()
	names := []string{"../README.md", "../examples/README.md", "../deploy/helm/weft/README.md"}
	err := fs.WalkDir(os.DirFS(docsDir(tb)), ".", func(name string, _ fs.DirEntry, err error) error {
		if strings.HasSuffix(name, ".md") {
			names = append(names, name)
		}
		return err
	})
	if err != nil {
		tb.Fatal(err)
	}
	for _, name := range names {
		all = append(all, Page(tb, name))
	}
	return all
}

// Page returns a whole page.
func Page(tb testing.TB, page string) Part {
	tb.Helper()
	text, err := os.ReadFile(filepath.Join(docsDir(tb), page))
	if err != nil || len(text) == 0 {
		tb.Fatalf("the page %s is missing or empty: %v", page, err)
	}
	return Parse(page, string(text))
}

// Section returns what stands between a heading and the next one of any level. It must have a code block.
func Section(tb testing.TB, page, heading string) Part {
	tb.Helper()
	return Between(tb, page, heading, "")
}

// Between is like Section, but ends at the heading to.
func Between(tb testing.TB, page, from, to string) Part {
	tb.Helper()
	part, err := Page(tb, page).between(from, to)
	if err != nil {
		tb.Fatal(err)
	}
	if len(part.Blocks) == 0 {
		tb.Fatalf("%s has no code block", part.Name)
	}
	return part
}

// Prose returns the text of a section that need not have code.
func Prose(tb testing.TB, page, heading string) string {
	tb.Helper()
	part, err := Page(tb, page).between(heading, "")
	if err != nil {
		tb.Fatal(err)
	}
	return part.Text
}

// Code returns the code block of a page that contains text. Exactly one must.
func Code(tb testing.TB, page, text string) string {
	tb.Helper()
	found := slices.DeleteFunc(Page(tb, page).Blocks, func(b Block) bool { return !strings.Contains(b.Text, text) })
	if len(found) != 1 {
		tb.Fatalf("%s has %d code blocks with %q, want one", page, len(found), text)
	}
	return found[0].Text
}

// Command returns the first command of a page that contains text.
func Command(tb testing.TB, page, text string) string {
	tb.Helper()
	for _, command := range Page(tb, page).Commands() {
		if strings.Contains(command, text) {
			return command
		}
	}
	tb.Fatalf("%s has no command with %q", page, text)
	return ""
}

// Args returns the arguments of a command without quotes. It omits the program's name and a comment.
func Args(command string) []string {
	command, _, _ = strings.Cut(command, " #")
	return strings.Fields(strings.ReplaceAll(command, "\\\n", " "))[1:]
}
