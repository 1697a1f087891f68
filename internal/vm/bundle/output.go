// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package bundle

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"text/tabwriter"

	"github.com/weftnet/weft/internal/errtext"
	"github.com/weftnet/weft/vmistatus"
)

// Output is the result of a replay. Its JSON form is stable.
type Output struct {
	Interfaces []vmistatus.Interface `json:"interfaces"`
	Warnings   []string              `json:"warnings"`
	Explain    []Entry               `json:"explain,omitzero"` // nil unless requested
}

// Entry explains one of the interfaces.
type Entry struct {
	Name     string            `json:"name"`
	Kind     string            `json:"kind"`
	Values   []vmistatus.Value `json:"values"`
	Rejected []vmistatus.Value `json:"rejected,omitempty"`
}

// Replay merges the bundle.
func (b *Bundle) Replay(explain bool) *Output {
	return NewOutput(vmistatus.Merge(b.Input()), explain)
}

// NewOutput converts a merge result. With explain, it includes the origin of each value.
func NewOutput(r vmistatus.Result, explain bool) *Output {
	o := &Output{Interfaces: []vmistatus.Interface{}, Warnings: []string{}}
	o.Interfaces = append(o.Interfaces, r.Interfaces...)
	for _, w := range r.Warnings {
		o.Warnings = append(o.Warnings, w.String())
	}
	if !explain {
		return o
	}
	o.Explain = []Entry{}
	for i := range r.Interfaces {
		o.Explain = append(o.Explain, Entry{
			Name:     label(&r.Interfaces[i]),
			Kind:     r.Explain[i].Kind.String(),
			Values:   r.Values(i),
			Rejected: r.RejectedValues(i),
		})
	}
	return o
}

func label(e *vmistatus.Interface) string {
	return cmp.Or(e.Name, e.InterfaceName, e.MAC, "-")
}

// WriteTable prints the interfaces, warnings and explanations.
func (o *Output) WriteTable(w io.Writer) error {
	t := table{w: tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)}
	// Without the column QUEUES, the table of a simple VM fits 80 columns.
	showQueues := o.Explain != nil || slices.ContainsFunc(o.Interfaces, func(e vmistatus.Interface) bool { return e.QueueCount > 1 })
	row := func(cells ...string) {
		const queuesColumn = 6
		if !showQueues {
			cells = slices.Delete(cells, queuesColumn, queuesColumn+1)
		}
		t.row(cells...)
	}

	row("NAME", "MAC", "ADDRESSES", "GUEST", "POD", "SOURCES", "QUEUES", "LINK")
	for i := range o.Interfaces {
		e := &o.Interfaces[i]
		queues := ""
		if e.QueueCount != 0 {
			queues = strconv.Itoa(int(e.QueueCount))
		}
		row(e.Name, e.MAC, strings.Join(e.IPs, ","), e.InterfaceName, e.PodInterfaceName, strings.ReplaceAll(e.InfoSource, " ", ""), queues, e.LinkState)
	}
	t.flush()

	for _, text := range o.Warnings {
		t.line("warning: " + printable(text))
	}
	for _, e := range o.Explain {
		t.line("")
		t.line(printable(e.Name) + " (" + e.Kind + ")")
		for _, v := range e.Values {
			t.row("  "+v.Field, v.Value, v.Source, v.Rule)
		}
		for _, v := range e.Rejected {
			t.row("  not "+v.Field, v.Value, v.Source, v.Rule)
		}
		t.flush()
	}
	t.flush()
	return t.err
}

// table prints until the first error.
type table struct {
	w   *tabwriter.Writer
	err error
}

func (t *table) row(cells ...string) {
	for i := range cells {
		cells[i] = cmp.Or(printable(cells[i]), "-")
	}
	t.line(strings.Join(cells, "\t"))
}

func (t *table) line(text string) {
	if t.err == nil {
		_, t.err = fmt.Fprintln(t.w, text)
	}
}

func (t *table) flush() {
	if t.err == nil {
		t.err = t.w.Flush()
	}
}

func printable(s string) string { return errtext.Printable(s, '?') }
