// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package output

import (
	"encoding/json"
	"fmt"
	"io"
	"slices"
	"strings"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	kjson "k8s.io/apimachinery/pkg/util/json"
	"k8s.io/cli-runtime/pkg/printers"

	"github.com/weftnet/weft/internal/cli"
	"github.com/weftnet/weft/internal/yamltext"
)

// Formats lists the values of -o that NewPrinter accepts.
const Formats = "table, wide, name, json, yaml, jsonpath=TEMPLATE or go-template=TEMPLATE"

// A Result is a command's output in all the forms that -o can select.
type Result struct {
	Value   any                   // encoded for json, yaml and templates
	Table   func(io.Writer) error // the first line is the header
	Wide    func(io.Writer) error // nil if there are no extra columns
	Kind    string                // prefix of each line of -o name
	Names   []string
	Matched []string // arguments that matched an item without being its name
	Notes   []string // for stderr: data that was not available
	Failed  bool     // the command exits with code 1
}

// A Printer writes Results in one format. When it is used repeatedly, as for
// --watch, it writes only what changed since the previous Result.
type Printer struct {
	NoHeaders bool

	format   string
	template printers.ResourcePrinter
	previous string
	names    []string
}

// NewPrinter parses the value of -o.
func NewPrinter(format string) (*Printer, error) {
	p := &Printer{format: format}
	switch kind, text, _ := strings.Cut(format, "="); {
	case slices.Contains([]string{"table", "wide", "name", "json", "yaml"}, format):
	case strings.Contains(text, ".items") || strings.Contains(text, ".metadata."):
		return nil, cli.Usagef("templates apply to the output of -o json, which has no items or metadata; try -o jsonpath='{.pods[*].name}'")
	case kind == "jsonpath" && text != "":
		t, err := printers.NewJSONPathPrinter(text)
		if err != nil {
			return nil, cli.Usagef("invalid jsonpath %q: %w", text, err)
		}
		t.AllowMissingKeys(true)
		p.template = t
	case kind == "go-template" && text != "":
		t, err := printers.NewGoTemplatePrinter([]byte(text))
		if err != nil {
			return nil, cli.Usagef("invalid go-template %q: %w", text, err)
		}
		p.template = t
	default:
		return nil, cli.Usagef("unknown output %q: use %s", format, Formats)
	}
	return p, nil
}

// Print writes r to w.
func (p *Printer) Print(w io.Writer, r Result) error {
	var b strings.Builder
	if err := p.render(sizedLike(w, &b), r); err != nil {
		return fmt.Errorf("format output: %w", err)
	}
	text := b.String()
	table := p.format == "table" || p.format == "wide"
	if table && p.NoHeaders {
		_, text, _ = strings.Cut(text, "\n")
	}
	out := text
	switch {
	case text == p.previous:
		return nil
	case table || p.format == "name":
		out = strings.Join(subtract(slices.Collect(strings.Lines(text)), slices.Collect(strings.Lines(p.previous))), "")
		for _, name := range subtract(p.names, r.Names) {
			out += Cell(r.Kind+"/"+name) + " deleted\n"
		}
	case p.format == "yaml" && p.previous != "":
		out = "---\n" + text
	}
	p.previous = text
	p.names = r.Names
	if _, err := io.WriteString(w, out); err != nil {
		return fmt.Errorf("write output: %w", err)
	}
	return nil
}

// subtract removes one line from a for each line of b, ignoring column widths.
func subtract(a, b []string) []string {
	key := func(line string) string { return strings.Join(strings.Fields(line), " ") }
	counts := map[string]int{}
	for _, line := range b {
		counts[key(line)]++
	}
	var left []string
	for _, line := range a {
		counts[key(line)]--
		if counts[key(line)] < 0 {
			left = append(left, line)
		}
	}
	return left
}

func (p *Printer) render(w io.Writer, r Result) error {
	switch {
	case p.template != nil:
		b, err := json.Marshal(r.Value)
		if err != nil {
			return err
		}
		var object unstructured.Unstructured
		if err := kjson.Unmarshal(b, &object.Object); err != nil {
			return err
		}
		return p.template.PrintObj(&object, Text(w))
	case p.format == "json":
		encoder := json.NewEncoder(JSON(w))
		encoder.SetEscapeHTML(false)
		encoder.SetIndent("", "  ")
		return encoder.Encode(r.Value)
	case p.format == "yaml":
		b, err := yamltext.Marshal(r.Value)
		if err == nil {
			_, err = w.Write(b)
		}
		return err
	case p.format == "name":
		page := Page{W: w}
		for _, name := range r.Names {
			page.Line("%s/%s", r.Kind, name)
		}
		return page.Err
	case p.format == "wide" && r.Wide != nil:
		return r.Wide(w)
	}
	return r.Table(w)
}
