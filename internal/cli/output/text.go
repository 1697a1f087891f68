// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package output

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"

	"github.com/weftnet/weft/internal/cni/cnierr"
	"github.com/weftnet/weft/internal/errtext"
)

// Printable replaces control characters other than newline with U+FFFD.
func Printable(text string) string { return errtext.Printable(text, unicode.ReplacementChar, '\n') }

// Cell is like Printable, but also replaces newlines with spaces.
func Cell(text string) string { return Printable(strings.ReplaceAll(text, "\n", " ")) }

// OneLine collapses white space and truncates s to the length of a CNI error.
func OneLine(s string) string {
	return cnierr.Bound(strings.Join(strings.Fields(s), " "), cnierr.MaxText)
}

// FirstError returns the message of the first of several joined errors.
func FirstError(err error) string {
	text, _, _ := strings.Cut(err.Error(), "\n")
	return text
}

// Dash returns s, or "-" if s is empty.
func Dash(s string) string { return cmp.Or(s, "-") }

// YesNo formats b as "yes" or "no".
func YesNo(b bool) string {
	if b {
		return "yes"
	}
	return "no"
}

// Count formats a number with its noun: "1 pod", "2 pods", "2 addresses".
func Count(n int, noun string) string {
	switch {
	case n == 1:
	case strings.HasSuffix(noun, "s"), strings.HasSuffix(noun, "x"):
		noun += "es"
	default:
		noun += "s"
	}
	return fmt.Sprintf("%d %s", n, noun)
}

// Age formats the time since t in its largest unit, or returns "-" for the zero time.
func Age(now, t time.Time) string {
	if t.IsZero() {
		return "-"
	}
	d := max(0, now.Sub(t))
	switch {
	case d < time.Minute:
		return strconv.Itoa(int(d.Seconds())) + "s"
	case d < time.Hour:
		return strconv.Itoa(int(d.Minutes())) + "m"
	case d < 48*time.Hour:
		return strconv.Itoa(int(d.Hours())) + "h"
	}
	return strconv.Itoa(int(d.Hours()/24)) + "d"
}

// Ago formats t as "3m ago", or as "never" for the zero time.
func Ago(now, t time.Time) string {
	if t.IsZero() {
		return "never"
	}
	return Age(now, t) + " ago"
}

// Some joins the first few items and counts the rest.
func Some(all []string) string {
	const few = 3
	all = slices.Compact(slices.Clone(all))
	if len(all) > few {
		return fmt.Sprintf("%s and %d more", strings.Join(all[:few], ", "), len(all)-few)
	}
	return strings.Join(all, ", ")
}
