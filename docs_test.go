// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package weft

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// code are the parts of a line of Markdown that are shown as they stand.
var code = regexp.MustCompile("`[^`]*`")

// TestLinks: what a page links to is there, and so is the heading in it.
func TestLinks(t *testing.T) {
	pages := sources(t, ".md")
	links := 0
	for _, page := range slices.Sorted(maps.Keys(pages)) {
		for line := range strings.Lines(pages[page]) {
			if strings.HasPrefix(line, "    ") {
				continue
			}
			for _, m := range regexp.MustCompile(`\]\(([^)\s]+)\)`).FindAllStringSubmatch(code.ReplaceAllString(line, ""), -1) {
				file, heading, _ := strings.Cut(m[1], "#")
				if strings.Contains(file, "://") {
					continue
				}
				links++
				if file == "" {
					file = filepath.Base(page)
				}
				target := filepath.Join(filepath.Dir(page), file)
				if _, err := os.Stat(target); err != nil {
					t.Errorf("%s links to %s: %v", page, m[1], err)
				} else if heading != "" && !slices.Contains(headings(pages[target]), heading) {
					t.Errorf("%s links to %s: there is no such heading", page, m[1])
				}
			}
		}
	}
	if links < 200 {
		t.Errorf("found %d links", links)
	}
}

// TestCommentsCitePages: a page that a comment sends its reader to is there.
func TestCommentsCitePages(t *testing.T) {
	cited := regexp.MustCompile(`\b(?:docs/)?((?:spec/)?[a-z-]+\.md)\b`)
	for path, text := range sources(t, ".go") {
		for line := range strings.Lines(text) {
			if !strings.HasPrefix(strings.TrimSpace(line), "//") {
				continue
			}
			for _, m := range cited.FindAllStringSubmatch(line, -1) {
				if _, err := os.Stat(filepath.Join("docs", m[1])); err != nil {
					t.Errorf("%s: %v", path, err)
				}
			}
		}
	}
}

// headings are the anchors of a page's headings, as GitHub makes them.
func headings(text string) (all []string) {
	dropped := regexp.MustCompile(`[^\p{L}\p{N}_ -]`)
	seen := map[string]int{}
	for _, m := range regexp.MustCompile(`(?m)^#+ (.*)$`).FindAllStringSubmatch(text, -1) {
		anchor := strings.ReplaceAll(dropped.ReplaceAllString(strings.ToLower(m[1]), ""), " ", "-")
		seen[anchor]++
		if n := seen[anchor]; n > 1 {
			anchor = fmt.Sprintf("%s-%d", anchor, n-1)
		}
		all = append(all, anchor)
	}
	return all
}

// TestReadmeHasEveryPage: the table of pages has each page of docs/ once.
func TestReadmeHasEveryPage(t *testing.T) {
	readme, err := os.ReadFile("README.md")
	if err != nil {
		t.Fatal(err)
	}
	pages, err := filepath.Glob("docs/*.md")
	if err != nil || len(pages) < 10 {
		t.Fatalf("pages %q: %v", pages, err)
	}
	for _, page := range pages {
		if n := strings.Count(string(readme), "\n| ["+strings.TrimSuffix(filepath.Base(page), ".md")+"]("+page+") | "); n != 1 {
			t.Errorf("README.md has %d rows of %s", n, page)
		}
	}
}

// TestMakeTargets: a target that a page has people make is one of the Makefile's, and docs/development/testing.md has
// a row of each that tests.
func TestMakeTargets(t *testing.T) {
	makefile, err := os.ReadFile("Makefile")
	if err != nil {
		t.Fatal(err)
	}
	var targets []string
	for _, m := range regexp.MustCompile(`(?m)^([a-z0-9-]+):.*## `).FindAllStringSubmatch(string(makefile), -1) {
		targets = append(targets, m[1])
	}
	pages := sources(t, ".md")
	for page, text := range pages {
		for line := range strings.Lines(text) {
			shown := code.FindAllString(line, -1)
			if strings.HasPrefix(line, "    ") {
				command, _, _ := strings.Cut(line, "#")
				shown = []string{command}
			}
			for _, m := range regexp.MustCompile("(?:^ +|`|&& )make ([a-z][a-z0-9-]*)").FindAllStringSubmatch(strings.Join(shown, "\n"), -1) {
				if !slices.Contains(targets, m[1]) {
					t.Errorf("%s: there is no make %s", page, m[1])
				}
			}
		}
	}
	for _, target := range targets {
		if tests := regexp.MustCompile(`^(test|e2e|vm-test|lint|fuzz|bench)`); tests.MatchString(target) &&
			!strings.Contains(pages["docs/development/testing.md"], "\n| `make "+target+"` | ") {
			t.Errorf("docs/development/testing.md does not say what make %s needs", target)
		}
	}
}
