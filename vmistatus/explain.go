// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package vmistatus

import (
	"fmt"
	"slices"
	"strconv"
)

// Value is a field value with the names of its source and rule.
type Value struct {
	Field  string `json:"field"`
	Value  string `json:"value,omitempty"`
	Source string `json:"source"`
	Rule   string `json:"rule"`
}

// Values explains entry i. It lists each field that has a value or was cleared by a rule.
func (r *Result) Values(i int) []Value {
	e := &r.Interfaces[i]
	why := &r.Explain[i]
	queues := ""
	if e.QueueCount != 0 {
		queues = strconv.Itoa(int(e.QueueCount))
	}
	texts := [NumFields]string{
		Name:             e.Name,
		MAC:              e.MAC,
		PodInterfaceName: e.PodInterfaceName,
		InterfaceName:    e.InterfaceName,
		InfoSource:       e.InfoSource,
		QueueCount:       queues,
		LinkState:        e.LinkState,
	}
	var values []Value
	for f := range NumFields {
		if f == Addresses {
			values = append(values, addressValues(e, why)...)
		} else if texts[f] != "" {
			values = append(values, why.Fields[f].value(f.String(), texts[f]))
		}
	}
	return values
}

func addressValues(e *Interface, why *Explanation) []Value {
	var values []Value
	for i, ip := range e.IPs {
		o := Origin{}
		if i < len(why.Addresses) {
			o = why.Addresses[i]
		}
		values = append(values, o.value(fmt.Sprintf("%s[%d]", Addresses, i), ip))
	}
	if o := why.Fields[Addresses]; len(e.IPs) == 0 && o.Rule != NoRule {
		values = append(values, o.value(Addresses.String(), ""))
	}
	return values
}

// RejectedValues lists the unused values of entry i. It requires Input.Explain.
func (r *Result) RejectedValues(i int) []Value {
	var values []Value
	for _, j := range r.Explain[i].Rejected {
		values = append(values, j.value(j.Field.String(), j.Value))
	}
	return values
}

func (o Origin) value(field, value string) Value {
	return Value{Field: field, Value: value, Source: o.Source.String(), Rule: o.Rule.String()}
}

// PrecedenceRow lists the sources of one field, in order of precedence.
type PrecedenceRow struct {
	Kind    string
	Field   string
	Sources []string
	// Except replaces Sources for masquerade under PodAuthoritative. It is nil if they are equal.
	Except []string
}

// Precedence returns the table that Merge uses to choose values.
func Precedence() []PrecedenceRow {
	t := precedence(FamilyMerge, false)
	except := precedence(PodAuthoritative, true)
	var rows []PrecedenceRow
	for k := range NumKinds {
		for f := range NumFields {
			if len(t[k][f]) == 0 {
				continue
			}
			row := PrecedenceRow{Kind: k.String(), Field: f.String(), Sources: t[k][f].words()}
			if e := except[k][f].words(); !slices.Equal(e, row.Sources) {
				row.Except = e
			}
			rows = append(rows, row)
		}
	}
	return rows
}

func (s sources) words() []string {
	var words []string
	for _, source := range s {
		words = append(words, source.String())
	}
	return words
}

// Rules returns every rule that can choose or reject a value.
func Rules() []Rule {
	var all []Rule
	for r := FirstSource; r <= BehindMasquerade; r++ {
		all = append(all, r)
	}
	return all
}
