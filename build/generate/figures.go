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

// headlines are the figures that README.md shows: what it calls each, and the row and cell of
// docs/development/performance.md that it stands in.
func headlines() []struct {
	what, row string
	cell      int
} {
	return []struct {
		what, row string
		cell      int
	}{
		{"attaching a pod to its network and one more, with plugins that do nothing (median)", "agent subject: ADD", 2},
		{"the same for a pod that asks for nothing extra", "plain subject: ADD", 2},
		{"requests to the API server when a pod is deleted", "API requests of one DEL with weft-agent, the most of any sample", 2},
		{"`weft-cni` on the disk", "weft-cni, stripped", 2},
		{"the agent's memory with 250 pods and 1000 networks", "weft-agent's memory with 250 pods and 1000 networks (RssAnon)", 2},
	}
}

// readme is README.md with its figures made anew; the text around them is a person's.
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
		return nil, errors.New(readmeFile + ": the marks of the figures are gone")
	}
	figures, err := figures(string(page))
	if err != nil {
		return nil, err
	}
	return []byte(string(before) + figuresBegin + figures + figuresEnd + string(after)), nil
}

func figures(page string) (string, error) {
	rows := map[string][]string{}
	kept, missed := 0, 0
	for line := range strings.Lines(page) {
		cells := strings.Split(strings.TrimSpace(line), " | ")
		rows[strings.TrimPrefix(cells[0], "| ")] = cells
		switch strings.TrimSuffix(cells[len(cells)-1], " |") {
		case "reached":
			kept++
		case "**missed**":
			missed++
		}
	}
	var b strings.Builder
	b.WriteString("\n| what | measured |\n|---|---|\n")
	for _, h := range headlines() {
		cells := rows[h.row]
		if len(cells) <= h.cell {
			return "", fmt.Errorf("%s has no row %q, which %s shows", performanceFile, h.row, readmeFile)
		}
		fmt.Fprintf(&b, "| %s | %s |\n", h.what, strings.TrimSuffix(cells[h.cell], " |"))
	}
	machine := regexp.MustCompile(`(?m)^\d+ cores .+, Linux [^, ]+`).FindString(page)
	if machine == "" || kept == 0 {
		return "", fmt.Errorf("%s says neither on which machine it was measured nor what was reached", performanceFile)
	}
	fmt.Fprintf(&b, "\nOn %s. Of the %d limits that Weft sets itself %d are kept: [performance](%s) has each, and how it was measured.\n\n",
		machine, kept+missed, kept, performanceFile)
	return b.String(), nil
}
