// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package main

import (
	"os"
	"regexp"
	"strings"
	"testing"
)

func TestFiguresLeadWithTheDefaultPathAndShowATie(t *testing.T) {
	page, err := os.ReadFile("../../" + performanceFile)
	if err != nil {
		t.Fatal(err)
	}
	tied := regexp.MustCompile(`(?m)IPAM: ADD \|.*$`).
		ReplaceAllString(string(page), "IPAM: ADD | 19 ms | 20 ms | 21 ms |  |  | 0.95 (0.90 to 1.02), a tie |")
	got, err := figures(tied)
	if err != nil {
		t.Fatal(err)
	}

	want := "|---|--:|--:|--:|\n"
	for _, networks := range []string{"one network", "eight networks", "one dual-stack network"} {
		want += "| Attach a pod with " + networks + " | 19 ms | 20 ms | 0.95 (0.90 to 1.02), a tie |\n"
	}
	if !strings.Contains(got, want) {
		t.Errorf("the table does not start with\n%s\n%s", want, got)
	}
	if rows := strings.Count(got, "both use `host-local`"); rows != 1 {
		t.Errorf("%d rows use host-local, want 1:\n%s", rows, got)
	}
	if strings.Contains(got, "commit") {
		t.Errorf("the figures name a commit:\n%s", got)
	}
}
