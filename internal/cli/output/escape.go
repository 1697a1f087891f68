// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package output

import (
	"bytes"
	"fmt"
	"io"
	"unicode"
)

// Text returns a writer that replaces control characters other than newline and tab with U+FFFD. Each
// Write must hold whole characters.
func Text(w io.Writer) io.Writer { return escaper{w, func(rune) string { return "\uFFFD" }} }

// JSON is like Text, but escapes the control characters that encoding/json leaves in strings.
func JSON(w io.Writer) io.Writer {
	return escaper{w, func(r rune) string { return fmt.Sprintf(`\u%04x`, r) }}
}

type escaper struct {
	out     io.Writer
	replace func(rune) string
}

func (e escaper) Write(p []byte) (int, error) {
	var b bytes.Buffer
	for _, r := range string(p) {
		if r != '\n' && r != '\t' && (unicode.IsControl(r) || unicode.Is(unicode.Bidi_Control, r)) {
			b.WriteString(e.replace(r))
		} else {
			b.WriteRune(r)
		}
	}
	_, err := e.out.Write(b.Bytes())
	return len(p), err
}
