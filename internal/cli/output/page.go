// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

// Package output formats the results of weft commands as tables, JSON and YAML.
//
// Text from manifests, plugins and the API server may contain terminal escape
// sequences, so everything that a Page prints passes through Printable.
package output

import (
	"fmt"
	"io"
	"strings"
	"text/tabwriter"
)

// A Page writes lines and tables to W. After the first write error, which it
// stores in Err, it writes nothing.
type Page struct {
	W   io.Writer
	Err error
}

// Line writes formatted text and a newline. If an argument has a newline, all is written on one line, so that
// text from the cluster cannot pass for a suggested command.
func (p *Page) Line(format string, args ...any) {
	text := fmt.Sprintf(format, args...)
	if strings.Count(text, "\n") > strings.Count(format, "\n") {
		text = Cell(text)
	}
	p.Lines(text)
}

// Lines writes text that is meant to have several lines.
func (p *Page) Lines(text string) {
	if p.Err == nil {
		_, p.Err = fmt.Fprintln(p.W, Printable(text))
	}
}

// List writes a title and indented items, or nothing if there are none.
func (p *Page) List(title string, items []string) {
	if len(items) > 0 {
		p.Lines(title)
	}
	for _, item := range items {
		p.Line("  %s", item)
	}
}

// Table writes rows in aligned columns.
func (p *Page) Table(rows [][]string) {
	for _, line := range Align(rows) {
		p.Line("%s", line)
	}
}

// Table writes rows to w in aligned columns.
func Table(w io.Writer, rows [][]string) error {
	p := Page{W: w}
	p.Table(rows)
	return p.Err
}

// Align returns one line per row, with the cells padded to form columns.
func Align(rows [][]string) []string {
	var b strings.Builder
	w := tabwriter.NewWriter(&b, 0, 0, 2, ' ', 0)
	for _, row := range rows {
		cells := make([]string, len(row))
		for i, text := range row {
			cells[i] = Cell(text)
		}
		fmt.Fprintln(w, strings.Join(cells, "\t"))
	}
	_ = w.Flush() // a strings.Builder cannot fail
	var lines []string
	for line := range strings.Lines(b.String()) {
		lines = append(lines, strings.TrimRight(line, " \n"))
	}
	return lines
}
