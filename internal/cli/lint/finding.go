// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package lint

import (
	"bytes"
	"fmt"
	"strings"

	"github.com/weftnet/weft/internal/cni/cnierr"
	"github.com/weftnet/weft/internal/cni/planner/manifests"
	"github.com/weftnet/weft/internal/rule"
)

// Source is a position in a file.
type Source struct {
	File string `json:"file"`
	Line int    `json:"line,omitempty"` // 1-based, or 0 if unknown
}

func (s *Source) String() string {
	switch {
	case s == nil:
		return ""
	case s.Line == 0:
		return s.File
	}
	return fmt.Sprintf("%s:%d", s.File, s.Line)
}

func sourceAt(p manifests.Place) *Source { return &Source{File: p.File, Line: p.Line} }

// Finding is one error or warning.
type Finding struct {
	Severity rule.Severity `json:"severity"`
	Rule     rule.ID       `json:"rule,omitempty"`   // empty for a failure that the agent observed
	Source   *Source       `json:"source,omitempty"` // nil if the object is not from a file
	Object   string        `json:"object"`
	Field    string        `json:"field,omitempty"`
	Text     string        `json:"text"`
	Code     uint          `json:"code,omitempty"` // CNI error code with which an ADD would fail
	// Also lists further documents to which the finding applies.
	Also []Source `json:"also,omitempty"`
}

func newFinding(f rule.Finding, source *Source) Finding {
	return Finding{Severity: f.Severity, Rule: f.Rule, Source: source, Object: f.Object, Field: f.Field, Text: f.Text, Code: f.Code}
}

// String formats a finding in the file:line format that editors recognise.
func (f Finding) String() string {
	text := string(f.Severity) + ": " + f.Message() + f.Rule.Suffix()
	if f.Source != nil {
		return f.Source.String() + ": " + text
	}
	return text
}

// locate adds the position to a finding about a pod, NAD or CNI configuration.
func (w *World) locate(f rule.Finding) Finding { return w.locateAt(w.subjects[f.Object], f) }

// locateAt is locate for a finding about s.
func (w *World) locateAt(s subject, f rule.Finding) Finding {
	if field, ok := s.vmFields[f.Field+f.Element]; ok {
		f.Field, f.Element = field, ""
	}
	return newFinding(f, w.source(s, f.Field+f.Element, f.Offset-1))
}

// source returns the position of a subject's field, or nil for the zero subject. If at is not -1, it is a byte
// offset into the value.
func (w *World) source(s subject, field string, at int) *Source {
	if s.file == "" {
		return nil
	}
	if s.marks == nil {
		return s.inConf(field, at)
	}
	key, inner := s.value(field)
	mark, ok := s.marks[key]
	if !ok {
		return &Source{File: s.file, Line: s.line}
	}
	value := s.values[key]
	lead := 0
	if key != "spec.config" { // annotations are trimmed before parsing
		lead = spaces(value)
	}
	if at >= 0 {
		at += lead
	} else {
		at = lead + offset(value[lead:], inner)
	}
	return &Source{File: s.file, Line: lineAt(w.fromLine(s.file, mark.Line), mark, value, min(at, len(value)-1))}
}

// fromLine returns a file's contents from the given line on. The index keeps a dump with a
// finding for every pod from taking quadratic time.
func (w *World) fromLine(file string, line int) []byte {
	starts, ok := w.lineStarts[file]
	if !ok {
		at := 0
		for text := range bytes.Lines(w.text[file]) {
			starts = append(starts, at)
			at += len(text)
		}
		w.lineStarts[file] = starts
	}
	if line < 1 || line > len(starts) {
		return nil
	}
	return w.text[file][starts[line-1]:]
}

// value splits a field path into the manifest's string field and the path inside that string.
func (s subject) value(field string) (key, inner string) {
	if rest, ok := strings.CutPrefix(field, "annotation "); ok {
		field = "metadata.annotations." + rest
	}
	for mark := range s.marks {
		rest, ok := strings.CutPrefix(field, mark)
		if ok && len(mark) > len(key) && (rest == "" || strings.IndexByte(" [.", rest[0]) >= 0) {
			key, inner = mark, rest
		}
	}
	return key, inner
}

// inConf finds a field of a CNI configuration.
func (s subject) inConf(field string, at int) *Source {
	if s.prefix != "" && field != "name" && field != "cniVersion" {
		field = s.prefix + "." + field
	}
	if at < 0 {
		at = offset(s.text, field)
	}
	at = max(0, min(at, len(s.text)))
	return &Source{File: s.file, Line: 1 + strings.Count(s.text[:at], "\n")}
}

// problemFinding converts a reader problem. A skipped object is a fault, because the API server would
// reject it too.
func problemFinding(p manifests.Problem) Finding {
	id := rule.DuplicateObject
	if p.Skipped {
		id = rule.InvalidManifest
	}
	if p.Field == "document" {
		p.Field = ""
	}
	return newFinding(id.At("document", p.Field, strings.TrimPrefix(p.Text, "document ")), sourceAt(p.Place)) // avoids repeating the object
}

// Message returns the finding as weft-cni words an error: its object, field and text.
func (f Finding) Message() string {
	return (&cnierr.Error{Object: f.Object, Field: f.Field, Text: f.Text}).Error()
}
