// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package repo

import (
	"regexp"
	"strings"
	"testing"
)

// The source chart names an image that exists only after the tutorial's "make image".
func TestGuidesUseThePackagedChart(t *testing.T) {
	command := regexp.MustCompile(`helm (install|upgrade) weft (deploy|dist)/\S*`)
	for page, text := range sources(t, ".md") {
		if found := command.FindString(text); found != "" && strings.HasPrefix(page, "docs/") && page != "docs/tutorial.md" {
			t.Errorf("%s: %q: write $CHART for the chart", page, found)
		}
	}
}
