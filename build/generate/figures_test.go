// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package main

import (
	"os"
	"regexp"
	"strings"
	"testing"
)

func TestFiguresPairTheirRowsAndShowATie(t *testing.T) {
	page, err := os.ReadFile("../../" + performanceFile)
	if err != nil {
		t.Fatal(err)
	}
	tied := regexp.MustCompile(`(?m): start \|.*$`).
		ReplaceAllString(string(page), ": start | 19 s | 20 s | 21 s |  |  | 0.95 (0.90 to 1.02), a tie |")
	got, err := figures(tied)
	if err != nil {
		t.Fatal(err)
	}

	want := []string{"`host-local` | 19 s | 20 s | 0.95 (0.90 to 1.02), a tie |", "two networks; Multus runs with whereabouts | 19 s |"}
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
