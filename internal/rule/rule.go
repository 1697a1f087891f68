// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

// Package rule names the mistakes that Weft's validators find, and defines their common result.
//
// A rule's ID is public: users pass it to weft lint --ignore, write it in annotations and match it in
// JSON output. Renaming or removing one needs an upgrade step.
package rule

import (
	"slices"
	"strings"

	"github.com/weftnet/weft/internal/errtext"
	"github.com/weftnet/weft/internal/facts"
)

// ID identifies a rule.
type ID string

// Severity says whether a finding makes its object invalid.
type Severity string

// Severities.
const (
	Fault   Severity = "fault"
	Warning Severity = "warning"
)

// Rule describes one kind of mistake.
type Rule struct {
	ID       ID
	Severity Severity
	Summary  string // Markdown
	Remedy   string // plain text
}

// Lookup returns the rule with the given ID.
func Lookup(id ID) (Rule, bool) {
	for _, r := range All() {
		if r.ID == id {
			return r, true
		}
	}
	return Rule{}, false
}

// Finding is one mistake in one object.
type Finding struct {
	Rule     ID
	Severity Severity
	Object   string // such as "pod default/web"
	Field    string // such as "spec.config plugins[0].type"
	Text     string
	Code     uint // the CNI error code with which an ADD would fail, if any

	// Element and Offset locate the mistake within Field.
	Element string // an index such as "[2]", or ""
	Offset  int    // the 1-based byte of a syntax error, or 0
}

// At returns a finding with the rule's severity.
func (id ID) At(object, field, text string) Finding {
	r, _ := Lookup(id)
	return Finding{Rule: id, Severity: r.Severity, Object: object, Field: field, Text: text}
}

// Suffix returns the ID as it follows a message.
func (id ID) Suffix() string {
	if id == "" {
		return ""
	}
	return " [" + string(id) + "]"
}

// IgnoreAnnotation lists, separated by commas, the rules that an object suppresses for itself.
const IgnoreAnnotation = facts.IgnoreAnnotation

// Ignored reports whether a value of IgnoreAnnotation suppresses id.
func Ignored(annotation string, id ID) bool {
	return slices.Contains(split(annotation), string(id)) && suppressible(id)
}

// DependsOnNode reports whether a finding is a fault only on a node with the usual links. Its rule has the severity
// Warning, and an object that suppresses the rule is not refused.
func (f Finding) DependsOnNode() bool {
	r, _ := Lookup(f.Rule)
	return f.Severity == Fault && r.Severity == Warning
}

// suppressible excludes faults, because pods would fail regardless. A missing NAD, however, may be in
// files that were not checked.
func suppressible(id ID) bool {
	r, _ := Lookup(id)
	return r.Severity == Warning || id == MissingNetwork
}

// CheckIgnore reports the first entry of an object's IgnoreAnnotation that suppresses nothing.
func CheckIgnore(object, annotation string) []Finding {
	for _, name := range split(annotation) {
		if suppressible(ID(name)) {
			continue
		}
		text := "is not a rule"
		if _, ok := Lookup(ID(name)); ok {
			text = "is a fault and cannot be suppressed"
		}
		const maxShown = 64
		name = errtext.Truncate(name, maxShown, "")
		return []Finding{UnusableIgnore.At(object, "annotation "+IgnoreAnnotation, `"`+name+`" `+text)}
	}
	return nil
}

func split(annotation string) []string {
	return strings.Fields(strings.ReplaceAll(annotation, ",", " "))
}
