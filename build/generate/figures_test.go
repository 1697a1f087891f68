// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package main

import (
	"os"
	"regexp"
	"strings"
	"testing"
)

func TestFiguresPairTheirRowsAndKeepARange(t *testing.T) {
	page, err := os.ReadFile("../../" + performanceFile)
	if err != nil {
		t.Fatal(err)
	}
	overlapping := regexp.MustCompile(`(?m)Running \|.*$`).
		ReplaceAllString(string(page), "Running | 1 to 3 s | 2 to 4 s | 5 to 6 s |  |  | no difference measured |")
	got, err := figures(overlapping)
	if err != nil {
		t.Fatal(err)
	}
	want := []string{" pods (no difference measured) | 1 to 3 s | 2 to 4 s |"}
	for _, workload := range regexp.MustCompile(`(?:Attach|Detach) ([^|(]+)`).FindAllStringSubmatch(got, -1) {
		want = append(want, "Attach "+workload[1], "Detach "+workload[1])
	}
	for _, text := range want {
		if !strings.Contains(got, text) {
			t.Errorf("%q is missing from:\n%s", text, got)
		}
	}
	if strings.Contains(got, "commit") {
		t.Errorf("the figures name a commit:\n%s", got)
	}
}
