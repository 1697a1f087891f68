// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package main

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"regexp"
	"strings"
)

const (
	readmeFile      = "README.md"
	performanceFile = "docs/development/performance.md"
	figuresBegin    = "<!-- Figures: written by make generate from " + performanceFile + ". -->\n"
	figuresEnd      = "<!-- End of figures. -->\n"
)

// headlines returns patterns for the names of the performance page's rows that the README shows.
// None is from a single run.
func headlines() []string {
	return []string{
		`1 pod, 1 network: ADD`,
		`1 pod, 8 networks: DEL`,
		`\d+ pods at once, 2 networks: ADD`,
		`[\d,]+ NADs: daemon's peak RSS`,
		`1 address: ADD`,
	}
}

// readme returns README.md with current figures.
func readme() ([]byte, error) {
	text, err := os.ReadFile(readmeFile)
	if err != nil {
		return nil, err
	}
	page, err := os.ReadFile(performanceFile)
	if err != nil {
		return nil, err
	}
	before, rest, ok := bytes.Cut(text, []byte(figuresBegin))
	_, after, end := bytes.Cut(rest, []byte(figuresEnd))
	if !ok || !end {
		return nil, errors.New(readmeFile + ": the markers around the figures are missing")
	}
	figures, err := figures(string(page))
	if err != nil {
		return nil, err
	}
	return []byte(string(before) + figuresBegin + figures + figuresEnd + string(after)), nil
}

func figures(page string) (string, error) {
	var b strings.Builder
	b.WriteString("\n| Measurement | Weft | Thick Multus |\n|---|--:|--:|\n")
	for _, name := range headlines() {
		// The columns are the name, Weft, thick Multus, thin Multus and whereabouts.
		row := regexp.MustCompile(`(?m)^\| (` + name + `) \|` + strings.Repeat(` ([^|\n]*) \|`, 4)).FindStringSubmatch(page)
		if row == nil && strings.Contains(page, "failed or did not run") {
			continue
		}
		if row == nil {
			return "", fmt.Errorf("%s has no row %#q, which %s shows: run make bench", performanceFile, name, readmeFile)
		}
		other := row[3]
		if row[5] != "" {
			other = row[5] + " (whereabouts)"
		}
		fmt.Fprintf(&b, "| %s | %s | %s |\n", row[1], row[2], other)
	}
	machine := regexp.MustCompile(`(?m)^\d+ cores .+, Linux [^, ]+`).FindString(page)
	if machine == "" {
		return "", fmt.Errorf("%s does not describe the host", performanceFile)
	}
	fmt.Fprintf(&b, "\nADD attaches a pod and DEL detaches it. Measured with `make bench` on %s. [Performance](%s) has all results, including missed targets.\n\n", machine, performanceFile)
	return b.String(), nil
}
