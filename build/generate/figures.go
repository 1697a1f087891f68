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

// headlines maps the README's figures to their row and column in the performance page.
func headlines() []struct {
	what, row string
	cell      int
} {
	return []struct {
		what, row string
		cell      int
	}{
		{"Median ADD of a pod with one secondary network, with no-op plugins", "ADD with the agent", 1},
		{"API requests when a pod is deleted", "API requests per DEL", 2},
		{"Size of `weft-cni`", "weft-cni binary size", 2},
		{"Agent memory (total RSS) with 250 pods and 1,000 NADs", "250 pods, 1000 NADs", 1},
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
	rows := map[string][]string{}
	for line := range strings.Lines(page) {
		cells := strings.Split(strings.TrimSpace(line), " | ")
		rows[strings.TrimPrefix(cells[0], "| ")] = cells
	}
	var b strings.Builder
	b.WriteString("\n| Measurement | Result |\n|---|---|\n")
	for _, h := range headlines() {
		cells := rows[h.row]
		if len(cells) <= h.cell {
			return "", fmt.Errorf("%s has no row %q, which %s shows", performanceFile, h.row, readmeFile)
		}
		fmt.Fprintf(&b, "| %s | %s |\n", h.what, strings.TrimSuffix(cells[h.cell], " |"))
	}
	machine := regexp.MustCompile(`(?m)^\d+ cores .+, Linux [^, ]+`).FindString(page)
	if machine == "" {
		return "", fmt.Errorf("%s does not describe the host", performanceFile)
	}
	fmt.Fprintf(&b, "\nMeasured with `make bench` on %s. See [Performance](%s) for the method.\n\n", machine, performanceFile)
	return b.String(), nil
}
