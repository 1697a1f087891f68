// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package doctor

import (
	"fmt"
	"io"
	"slices"

	"github.com/weftnet/weft/internal/cli/output"
	"github.com/weftnet/weft/internal/cni/cnierr"
	"github.com/weftnet/weft/internal/rule"
)

// Results of a Check.
const (
	ResultOK    = "ok"
	ResultInfo  = "info" // context; no problem
	ResultWarn  = "warn" // works, but needs attention
	ResultFault = "fault"
)

// A Check is one finding.
type Check struct {
	Check  string  `json:"check"` // stable name, such as "conf order"
	Result string  `json:"result"`
	Object string  `json:"object,omitempty"`
	Field  string  `json:"field,omitempty"`
	Text   string  `json:"text"`
	Remedy string  `json:"do,omitempty"`   // the remedy, if any
	Rule   rule.ID `json:"rule,omitempty"` // set for a lint finding
}

// A Report is the output of doctor and explain node.
type Report struct {
	// Node is empty if the name is unknown or the report covers a cluster.
	Node   string  `json:"node,omitempty"`
	Checks []Check `json:"checks"`
	// Unseen lists the checks that could not run, and why.
	Unseen []string `json:"unseen"`
}

func newReport() *Report { return &Report{Checks: []Check{}, Unseen: []string{}} }

// Faulty reports whether any check failed.
func (c *Report) Faulty() bool {
	return slices.ContainsFunc(c.Checks, func(c Check) bool { return c.Result == ResultFault })
}

// Summary counts the checks by result.
func (c *Report) Summary() string {
	n := map[string]int{}
	for _, check := range c.Checks {
		n[check.Result]++
	}
	return fmt.Sprintf("%s, %s, %d ok, %d informational", output.Count(n[ResultFault], "fault"), output.Count(n[ResultWarn], "warning"), n[ResultOK], n[ResultInfo])
}

// WriteTable prints each check, followed by its remedy.
func (c *Report) WriteTable(w io.Writer) error {
	p := output.Page{W: w}
	rows := make([][]string, len(c.Checks))
	for i, check := range c.Checks {
		rows[i] = []string{check.Result, check.Check, check.Text}
	}
	for i, line := range output.Align(rows) {
		p.Line("%s", line)
		if remedy := c.Checks[i].Remedy; remedy != "" {
			p.Line("       fix: %s", remedy)
		}
	}
	if len(c.Unseen) > 0 {
		p.Line("Not checked:")
	}
	for _, text := range c.Unseen {
		p.Line("  %s", text)
	}
	return p.Err
}

func (c *Report) add(result, check, text, remedy string) {
	c.Checks = append(c.Checks, Check{Check: check, Result: result, Text: output.OneLine(text), Remedy: remedy})
}

func (c *Report) ok(check, format string, args ...any) {
	c.add(ResultOK, check, fmt.Sprintf(format, args...), "")
}

func (c *Report) info(check, format string, args ...any) {
	c.add(ResultInfo, check, fmt.Sprintf(format, args...), "")
}

func (c *Report) skip(format string, args ...any) {
	c.Unseen = append(c.Unseen, fmt.Sprintf(format, args...))
}

// addAt is like add, for a finding about one object or field.
func (c *Report) addAt(result, check, object, field, text, remedy string) {
	message := (&cnierr.Error{Object: object, Field: field, Text: text}).Error()
	c.Checks = append(c.Checks, Check{Check: check, Result: result, Object: object, Field: field, Text: output.OneLine(message), Remedy: remedy})
}
