// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package main

import (
	_ "embed"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"text/template"
)

//go:embed page.tmpl
var pageTemplate string

// report holds the results of all parts. It is stored next to the page, so that the page's text can change without a run.
type report struct {
	Version string             `json:"version"` // of Weft
	Host    string             `json:"host"`
	Parts   map[string]results `json:"parts"`
}

type results struct {
	Load float64          `json:"load"` // cores in use before the part
	Rows []row            `json:"rows"`
	CPU  map[column]usage `json:"cpu,omitempty"`
}

// rewritePage applies the current template to the results in dir.
func rewritePage(dir string) error {
	if dir == "" {
		return nil
	}
	file := filepath.Join(dir, "performance.json")
	content, err := os.ReadFile(file)
	if err != nil {
		return err
	}
	var r report
	if err := json.Unmarshal(content, &r); err != nil {
		return fmt.Errorf("parse %s: %w", file, err)
	}
	return r.save(dir)
}

// save writes the results, the page and the chart, unless dir is empty.
func (r *report) save(dir string) error {
	if dir == "" {
		return nil
	}

	var fields struct {
		Host, Version, Summary, Table, Release, CPU string
		Load                                        float64
		Missed                                      []string
	}
	var rows []row
	for _, p := range parts() {
		measured := r.Parts[p.name]
		rows = append(rows, measured.Rows...)
		fields.Load = max(fields.Load, measured.Load)
	}

	fields.Host = r.Host
	fields.Version = r.Version
	fields.Summary = markdown(where(rows, func(r row) bool { return r.Chart }), figureFields()...)
	fields.Table = markdown(where(rows, func(r row) bool { return !r.Chart }), figureFields()...)
	fields.Release = releaseTable(rows)
	for _, r := range where(rows, row.missed) {
		fields.Missed = append(fields.Missed, fmt.Sprintf("%s (target: %s)", r.Name, r.missedTarget()))
	}
	fields.CPU = cpuTable(r.Parts["burst"].CPU)

	var page strings.Builder
	stored, err := json.MarshalIndent(r, "", "  ")
	if err := errors.Join(err, template.Must(template.New("").Parse(pageTemplate)).Execute(&page, fields), os.MkdirAll(dir, 0o755)); err != nil {
		return err
	}

	write := func(name, text string) error { return os.WriteFile(filepath.Join(dir, name), []byte(text), 0o644) }
	return errors.Join(write("performance.json", string(stored)+"\n"), write("performance.md", page.String()), write("performance.svg", chart(rows)))
}
