// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package main

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

// A selected reboot test always gets its second boot.
func TestRounds(t *testing.T) {
	both := []suite{{pkg: "new"}, {pkg: "twice", old: true, reboot: "TestReboot"}}

	for name, c := range map[string]struct {
		chosen          []suite
		kernel, pattern string
		want            []string
	}{
		"both kernels":          {both, "both", ".", []string{"6.12: new twice", "6.1: twice"}},
		"one kernel":            {both, "6.12", ".", []string{"6.12: new twice", "6.12-again: twice ^TestReboot$"}},
		"the older one":         {both, "6.1", ".", []string{"6.1: twice", "6.1-again: twice ^TestReboot$"}},
		"that test alone":       {both[1:], "6.12", "Reboot", []string{"6.12: twice", "6.12-again: twice ^TestReboot$"}},
		"other tests":           {both[1:], "6.12", "TestKinds", []string{"6.12: twice"}},
		"nothing about reboots": {both[:1], "both", ".", []string{"6.12: new"}},
		"unknown kernel":        {both, "5.4", ".", nil},
	} {
		var got []string
		for _, r := range rounds(c.chosen, c.kernel, c.pattern) {
			line := []string{r.name + ":"}
			for _, s := range r.suites {
				line = append(line, s.pkg)
			}
			if r.pattern != c.pattern {
				line = append(line, r.pattern)
			}
			got = append(got, strings.Join(line, " "))
		}
		if diff := cmp.Diff(c.want, got); diff != "" {
			t.Errorf("%s (-want +got):\n%s", name, diff)
		}
	}
}

// The VM has only a suite's testdata, so a test that reads another file of the repository fails only there.
func TestSuitesReadNoFileOutsideTheirPackage(t *testing.T) {
	relative := regexp.MustCompile(`"((?:\.\./)+\w[^"]*)"`)
	for _, s := range suites() {
		dir := filepath.Join("../../../..", s.pkg)
		files, err := filepath.Glob(filepath.Join(dir, "*_test.go"))
		if len(files) == 0 {
			t.Fatalf("%s has no tests: %v", s.pkg, err)
		}
		for _, file := range files {
			source, err := os.ReadFile(file)
			if err != nil {
				t.Fatal(err)
			}
			for _, m := range relative.FindAllStringSubmatch(string(source), -1) {
				if found, _ := filepath.Glob(filepath.Join(dir, m[1])); len(found) > 0 {
					t.Errorf("%s names %s, which the VM lacks", file, m[1])
				}
			}
		}
	}
}
