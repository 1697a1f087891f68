// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

// Package errtext splits joined errors, and truncates and sanitizes text for messages.
//
// Only Printable sanitizes; cnierr.Bound both sanitizes and truncates.
package errtext

import (
	"slices"
	"strings"
	"unicode"
)

// Printable replaces terminal escapes and all other unprintable characters, except those in keep.
func Printable(s string, replacement rune, keep ...rune) string {
	return strings.Map(func(r rune) rune {
		if unicode.IsPrint(r) || slices.Contains(keep, r) {
			return r
		}
		return replacement
	}, s)
}

// Unjoin returns the errors that errors.Join combined in err, at any depth. It returns any other error
// alone, and nothing for nil.
func Unjoin(err error) []error {
	switch e := err.(type) { //nolint:errorlint // a wrapped join is one error
	case nil:
		return nil
	case interface{ Unwrap() []error }:
		var all []error
		for _, inner := range e.Unwrap() {
			all = append(all, Unjoin(inner)...)
		}
		return all
	}
	return []error{err}
}

// Truncate returns s as valid UTF-8 of at most limit bytes. If s is longer, the result ends in suffix.
func Truncate(s string, limit int, suffix string) string {
	if len(s) <= limit {
		return strings.ToValidUTF8(s, "")
	}
	return strings.ToValidUTF8(s[:max(limit-len(suffix), 0)], "") + suffix
}

// Of returns the text of err, or "" for nil.
func Of(err error) string {
	if err == nil {
		return ""
	}
	return err.Error()
}
