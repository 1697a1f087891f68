// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

// Package cnierr defines the errors and warnings of the CNI packages. An error has a CNI code, the
// object and field it concerns, and a message.
//
// The error text is one printable line of bounded length, whatever the input. It never contains "not
// found", because containerd treats a DEL error with those words as success.
package cnierr

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/weftnet/weft/internal/errtext"
	"github.com/weftnet/weft/internal/rule"
)

// Code is a CNI error code. The zero value is invalid.
type Code uint

// Codes that Weft returns. A delegate's own code is passed through unchanged.
const (
	// UnknownContainer means that CHECK found no completed ADD for the sandbox.
	UnknownContainer Code = 3
	// Environment means that a CNI_* variable is missing or malformed.
	Environment Code = 4
	// Config means that an annotation, NAD or configuration must be corrected.
	Config Code = 7
	// TryLater means that a retry may succeed.
	TryLater Code = 11
	// Unavailable and Limited are returned by STATUS.
	Unavailable Code = 50
	Limited     Code = 51
	// Codes from 100 are specific to Weft.
	Internal Code = 100 // a bug in Weft
	State    Code = 101 // the state directory cannot be read or written
	Result   Code = 102 // a delegate returned an invalid result
	Routes   Code = 103 // a default route could not be set or verified
	Delegate Code = 104 // a delegate could not be started, was killed, or exited without a CNI error
)

// Error is an error with a CNI code, attributed to an object.
type Error struct {
	Code Code
	// Object names the affected object, such as "pod default/web" or "file /etc/cni/net.d/a.conf".
	Object string
	// Field is an optional path in the object, such as "spec.config plugins[0].type".
	Field string
	// Text describes the problem. Use Quote for user input.
	Text string
	// Err is the cause, if there is one.
	Err error
	// Rule is set if the error has a lint rule of its own. Otherwise its object determines the rule.
	Rule rule.ID
}

// Warning is a problem that does not fail the operation.
type Warning struct {
	Object string  `json:"object"`
	Field  string  `json:"field,omitempty"`
	Text   string  `json:"text"`
	Rule   rule.ID `json:"rule,omitempty"` // as in Error
	// Refuses is set if weft-cni refuses the pod on a usual node, which the planner cannot know.
	Refuses bool `json:"-"`
}

// MaxText is the maximum length of an error text in bytes.
const MaxText = 4 << 10

// maxQuoted is the number of runes that Quote keeps.
const maxQuoted = 64

// New formats Text like fmt.Errorf; a %w argument becomes Err. object and field may be empty.
func New(code Code, object, field, format string, args ...any) *Error {
	err := fmt.Errorf(format, args...)
	return &Error{Code: code, Object: object, Field: field, Text: err.Error(), Err: errors.Unwrap(err)}
}

// Error returns "object: field: text" as one printable line of at most MaxText bytes.
func (e *Error) Error() string {
	parts := make([]string, 0, 3)
	for _, s := range []string{e.Object, e.Field, e.Text} {
		if s != "" {
			parts = append(parts, s)
		}
	}
	return Hyphenate(Bound(strings.Join(parts, ": "), MaxText))
}

// Unwrap returns the cause.
func (e *Error) Unwrap() error { return e.Err }

// Quote is strconv.Quote with s truncated to 64 runes.
func Quote(s string) string {
	n := 0
	for i := range s {
		if n == maxQuoted {
			return strconv.Quote(s[:i] + "…")
		}
		n++
	}
	return strconv.Quote(s)
}

// Bound converts s to one line of printable UTF-8 of at most limit bytes, ending in "…" if truncated.
func Bound(s string, limit int) string {
	s = errtext.Printable(toSpaces.Replace(s), utf8.RuneError)
	const more = "…"
	if len(s) > limit && limit < len(more) {
		return ""
	}
	return errtext.Truncate(s, limit, more)
}

var toSpaces = strings.NewReplacer("\n", " ", "\r", " ", "\t", " ")

// Hyphenate replaces "not found", in any letter case, with "not-found", so that containerd does not
// mistake a failed DEL for success.
func Hyphenate(s string) string {
	const words = "not found"
	var b []byte
	for i := 0; i+len(words) <= len(s); i++ {
		if !strings.EqualFold(s[i:i+len(words)], words) {
			continue
		}
		if b == nil {
			b = []byte(s)
		}
		b[i+len("not")] = '-'
	}
	if b == nil {
		return s
	}
	return string(b)
}

// All returns every Error in the tree of err, in order.
func All(err error) []*Error {
	switch e := err.(type) { //nolint:errorlint // errors.As stops at the first match
	case nil:
		return nil
	case *Error:
		return []*Error{e}
	case interface{ Unwrap() []error }:
		var all []*Error
		for _, inner := range e.Unwrap() {
			all = append(all, All(inner)...)
		}
		return all
	default:
		return All(errors.Unwrap(err))
	}
}

// FailedPluginLog starts the line in which weft-cni repeats the end of a failed plugin's log.
const FailedPluginLog = "log of the failed plugin "
