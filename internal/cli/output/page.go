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

// Line writes one formatted line.
func (p *Page) Line(format string, args ...any) {
	if p.Err == nil {
		_, p.Err = fmt.Fprintln(p.W, Printable(fmt.Sprintf(format, args...)))
	}
}

// List writes a title and indented items, or nothing if there are none.
func (p *Page) List(title string, items []string) {
	if len(items) > 0 {
		p.Line("%s\n  %s", title, strings.Join(items, "\n  "))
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
