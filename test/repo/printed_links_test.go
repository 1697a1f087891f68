// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package repo

import (
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// printedLinks lists the pages and headings that Weft's programs, chart and alerts print or have printed. Installed
// alerts link to the main branch, so never remove a line.
const printedLinks = "test/repo/testdata/printed-links.txt"

// isRedirect reports whether a page only keeps a printed path alive. The site omits such pages.
func isRedirect(text string) bool { return strings.HasPrefix(text, "# Moved\n") }

func TestPrintedLinksSurvive(t *testing.T) {
	list, err := os.ReadFile(printedLinks)
	if err != nil {
		t.Fatal(err)
	}
	promised := strings.Fields(string(list))
	pages := sources(t, ".md")
	for _, link := range promised {
		page, anchor, _ := strings.Cut(link, "#")
		if pages[page] == "" || anchor != "" && !slices.Contains(headings(pages[page]), anchor) {
			t.Errorf("%s does not exist, but a release prints it", link)
		}
	}

	printed := stringConstants(t)
	for _, file := range []string{"deploy/monitoring/alerts.yaml", "deploy/helm/weft/templates/NOTES.txt"} {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		printed = append(printed, regexp.MustCompile(`(?m)^#.*`).ReplaceAllString(string(text), ""))
	}
	for _, link := range regexp.MustCompile(`docs/[\w/-]+\.md(#[\w-]+)?`).FindAllString(strings.Join(printed, "\n"), -1) {
		if !slices.Contains(promised, link) {
			t.Errorf("Weft prints %s, so add it to %s", link, printedLinks)
		}
	}
}
