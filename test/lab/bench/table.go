// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package main

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// column names a contender.
type column string

const (
	weft        column = "Weft"
	thick       column = "Thick Multus"
	thin        column = "Thin Multus"
	whereabouts column = "whereabouts"
	alone       column = "Plugins alone"

	// previous has a table of its own.
	previous column = "Previous release"

	// These are measured, but have no column in the table.
	concurrent column = "Weft with concurrentPlugins"
	unchecked  column = "Weft without the check for other hosts"
	static     column = "static"
)

func columns() []column { return []column{weft, thick, thin, whereabouts, alone} }

// row is one measurement of all contenders that it applies to.
type row struct {
	Name    string             `json:"name"`
	Unit    string             `json:"unit,omitempty"`
	Values  map[column]float64 `json:"values"`
	Rounds  rounds             `json:"byRound,omitempty"`
	Higher  bool               `json:"higher,omitempty"`  // a higher value is better
	Limit   *float64           `json:"limit,omitempty"`   // the worst value that meets the target
	OfRatio bool               `json:"ofRatio,omitempty"` // Limit is for the ratio, not for Weft's value
	Chart   bool               `json:"chart,omitempty"`   // a main row, which is in the summary and the chart
}

func newRow(name, unit string) row { return row{Name: name, Unit: unit, Values: map[column]float64{}} }

func weftRow(name, unit string, value float64) row {
	return row{Name: name, Unit: unit, Values: map[column]float64{weft: value}}
}

// where returns the rows that keep accepts.
func where(rows []row, keep func(row) bool) []row {
	return slices.DeleteFunc(slices.Clone(rows), func(r row) bool { return !keep(r) })
}

func (r row) limit(value float64) row      { r.Limit = &value; return r }
func (r row) ratioLimit(value float64) row { r.OfRatio = true; return r.limit(value) }
func (r row) higherIsBetter() row          { r.Higher = true; return r }
func (r row) charted() row                 { r.Chart = true; return r }

// rival returns thick Multus or whereabouts. No row has both.
func (r row) rival() column {
	if _, measured := r.Values[whereabouts]; measured {
		return whereabouts
	}
	return thick
}

// ratio divides Weft's value by that of its rival.
func (r row) ratio() (float64, bool) { return r.ratioTo(r.rival()) }

// ratioTo divides Weft's value by that of another contender.
func (r row) ratioTo(who column) (float64, bool) {
	if paired, measured := r.Rounds.ratioTo(who); measured {
		return paired.median, true
	}

	other := r.Values[who]
	return r.Values[weft] / other, other > 0
}

func (r row) worse(a, b float64) bool { return a != b && (a < b) == r.Higher }

// losesTo reports whether another contender is measurably better than Weft.
func (r row) losesTo(who column) bool {
	if paired, measured := r.Rounds.ratioTo(who); measured {
		return !paired.isTie() && r.worse(paired.median, 1)
	}

	value, measured := r.Values[who]
	differs := measured && r.format(value) != r.format(r.Values[weft])
	return differs && r.worse(r.Values[weft], value)
}

// noise is the largest ratio to thick Multus or the previous release that does not count as a loss. It applies to every row.
const noise = 1.05

// missed reports whether the row loses to thick Multus or the previous release, or has a target that was not met or not measured.
func (r row) missed() bool { return r.trailsMultus() || r.regressed() || r.missesLimit() }

func (r row) trailsMultus() bool {
	ratio, known := r.ratio() // unknown if thick Multus' value is 0
	withinNoise := known && ratio <= noise
	return r.losesTo(thick) && !withinNoise
}

func (r row) missesLimit() bool {
	value, measured := r.Values[weft]
	if measured && r.OfRatio {
		value, measured = r.ratio()
	}
	return r.Limit != nil && (!measured || r.worse(value, *r.Limit))
}

func (r row) target() string {
	sign := "≤ "
	if r.Higher {
		sign = "≥ "
	}
	switch {
	case r.Limit == nil:
		return ""
	case r.OfRatio:
		return "ratio " + sign + number(*r.Limit)
	case *r.Limit == 0:
		return "0"
	}
	return sign + r.format(*r.Limit)
}

func (r row) result() string {
	var notes []string
	if r.missed() {
		notes = append(notes, "**missed**")
	} else if r.Limit != nil {
		notes = append(notes, "met")
	}
	for _, who := range []column{thick, thin, whereabouts, previous} {
		if r.losesTo(who) {
			notes = append(notes, "**"+string(who)+" wins**")
		}
	}
	return strings.Join(notes, ", ")
}

func (r row) format(value float64) string { return strings.TrimSpace(number(value) + " " + r.Unit) }

// number keeps three significant digits, or all digits before the decimal point.
func number(value float64) string {
	if value < 100 {
		return strconv.FormatFloat(value, 'g', 3, 64)
	}
	digits := strconv.FormatFloat(value, 'f', 0, 64)
	for i := len(digits) - 3; i > 0; i -= 3 {
		digits = digits[:i] + "," + digits[i:]
	}
	return digits
}

// field is a column of a table, after the row's name.
type field struct {
	title, alignment string
	text             func(row) string
}

func figureFields() (all []field) {
	for _, who := range columns() {
		all = append(all, valueField(who))
	}

	ratio := field{"Ratio", "--:", func(r row) string { return r.ratioText(r.rival()) }}
	return append(all, ratio, field{"Target", "---", row.target})
}

func valueField(who column) field {
	return field{string(who), "--:", func(r row) string { return r.valueText(who) }}
}

func (r row) valueText(who column) string {
	if value, ok := r.Values[who]; ok {
		return r.format(value)
	}
	return ""
}

func (r row) ratioText(who column) string {
	if paired, measured := r.Rounds.ratioTo(who); measured {
		return paired.String()
	}
	if ratio, ok := r.ratioTo(who); ok {
		return fmt.Sprintf("%.2f", ratio)
	}
	return ""
}

// table renders rows for the terminal. The page leaves out the last column, to fit a screen.
func table(rows []row) string {
	return markdown(rows, append(figureFields(), field{"Result", "---", row.result})...)
}

func markdown(rows []row, fields ...field) string {
	var b strings.Builder
	line := func(first string, cell func(field) string) {
		b.WriteString("|" + first + "|")
		for _, f := range fields {
			b.WriteString(cell(f) + "|")
		}
		b.WriteString("\n")
	}
	line(" Measurement ", func(f field) string { return " " + f.title + " " })
	line("---", func(f field) string { return f.alignment })
	for _, r := range rows {
		line(" "+r.Name+" ", func(f field) string { return " " + f.text(r) + " " })
	}
	return b.String()
}

// missedTarget returns the target that a missed row does not meet.
func (r row) missedTarget() string {
	switch {
	case r.missesLimit():
		return r.target()
	case r.trailsMultus():
		return r.ratioLimit(noise).target()
	}
	return fmt.Sprintf("at most %.0f%% worse than the previous release", (noise-1)*100)
}
