// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package lint

import (
	"bytes"
	"encoding/json"
	"regexp"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/weftnet/weft/internal/cni/planner/manifests"
)

// offset returns the byte offset of a field such as "[2].mac" or "plugins[0].ipam" in an annotation or
// CNI configuration. If the field is missing or the JSON is malformed, it returns the offset of the
// nearest parent.
func offset(text, field string) int {
	if !strings.ContainsAny(text, "[{\"") {
		return item(text, field)
	}
	return value(text, 0, field)
}

// item is offset for a comma-separated annotation.
func item(text, field string) int {
	n, _, ok := index(field)
	if !ok {
		return 0
	}
	at := 0
	for ; n > 0; n-- {
		comma := strings.IndexByte(text[at:], ',')
		if comma < 0 {
			break
		}
		at += comma + 1
	}
	return at + spaces(text[at:])
}

func spaces(s string) int { return len(s) - len(strings.TrimLeft(s, " \t\r\n")) }

// index parses a leading "[n]".
func index(field string) (n int, rest string, ok bool) {
	inner, rest, ok := strings.Cut(strings.TrimPrefix(field, "["), "]")
	n, err := strconv.Atoi(inner)
	return n, rest, ok && err == nil && field[0] == '['
}

// value is offset for JSON that begins at text[at:].
func value(text string, at int, field string) int {
	at += spaces(text[at:])
	field = strings.TrimLeft(field, " .")
	d := json.NewDecoder(strings.NewReader(text[at:]))
	open, err := d.Token()
	if err != nil || field == "" {
		return at
	}
	switch open {
	case json.Delim('{'):
		return member(text, at, d, field)
	case json.Delim('['):
		n, rest, ok := index(field)
		for ; ok && d.More(); n-- {
			var raw json.RawMessage
			if err := d.Decode(&raw); err != nil {
				return at
			}
			if n == 0 {
				return value(text, at+int(d.InputOffset())-len(raw), rest)
			}
		}
	}
	return at
}

// member finds the object key that starts field. The longest key wins, because keys may contain dots.
// Among duplicates the last wins, as in encoding/json.
func member(text string, at int, d *json.Decoder, field string) int {
	best := at
	size := 0
	rest := ""
	for d.More() {
		token, err := d.Token()
		key, ok := token.(string)
		if err != nil || !ok {
			break
		}
		end := at + int(d.InputOffset())
		var raw json.RawMessage
		broken := d.Decode(&raw) != nil
		if after, ok := strings.CutPrefix(field, key); ok && key != "" && len(key) >= size && (after == "" || strings.IndexByte(".[ ", after[0]) >= 0) {
			best = end - 1
			size = len(key)
			rest = after
			if !broken && strings.Trim(rest, " .") != "" {
				start := at + int(d.InputOffset()) - len(raw)
				best = deeper(text, start, rest, best)
			}
		}
		if broken {
			break
		}
	}
	return best
}

// deeper returns the offset of field inside the value at start, falling back to the value or its key.
func deeper(text string, start int, field string, key int) int {
	if at := value(text, start, field); at != start {
		return at
	}
	if text[start] == '{' || text[start] == '[' {
		return start
	}
	return key
}

// lineAt returns the line of byte off of text, a YAML scalar at mark. src is the source from
// mark's line on. Source and text differ only in white space and escapes; on any other
// difference lineAt returns the last line that matched.
func lineAt(src []byte, mark manifests.Mark, text string, off int) int {
	if mark.Column == 0 {
		return mark.Line
	}
	w := scalarScanner{src: src, line: mark.Line}
	for range mark.Column - 1 {
		_, size := utf8.DecodeRune(w.src[w.at:])
		w.at += size
	}
	w.begin()
	for i := 0; i <= off && i < len(text); i++ {
		if !w.take(text[i]) {
			break
		}
	}
	return w.line
}

// scalarScanner steps through the source of a YAML scalar.
type scalarScanner struct {
	src   []byte
	at    int
	line  int
	quote byte // 0 for the block and plain forms
}

// begin skips the anchor, the tag and the opening quote or block header.
func (s *scalarScanner) begin() {
	properties := regexp.MustCompile(`^(?:[&!]\S*\s+)*`)
	s.skip(len(properties.Find(s.src[s.at:])))
	if s.at >= len(s.src) {
		return
	}
	switch s.src[s.at] {
	case '|', '>':
		if end := bytes.IndexByte(s.src[s.at:], '\n'); end >= 0 {
			s.skip(end + 1)
		}
	case '"', '\'':
		s.quote = s.src[s.at]
		s.at++
	}
}

func (s *scalarScanner) skip(n int) {
	s.line += bytes.Count(s.src[s.at:s.at+n], []byte("\n"))
	s.at += n
}

// take advances past the value's next byte, c, ignoring white space.
func (s *scalarScanner) take(c byte) bool {
	if space(c) {
		return true
	}
	s.skipBlanks()
	if s.quote != 0 && s.at+1 < len(s.src) && ((s.quote == '"' && s.src[s.at] == '\\') || (s.quote == '\'' && s.src[s.at] == '\'')) {
		s.at++
	}
	if s.at >= len(s.src) || s.src[s.at] != c {
		return false
	}
	s.at++
	return true
}

// skipBlanks advances past white space, whether or not it is escaped.
func (s *scalarScanner) skipBlanks() {
	for s.at < len(s.src) {
		switch {
		case space(s.src[s.at]):
			s.skip(1)
		case s.atBlankEscape():
			s.skip(2)
		default:
			return
		}
	}
}

// atBlankEscape reports whether an escaped space or line break comes next.
func (s *scalarScanner) atBlankEscape() bool {
	return s.quote == '"' && s.at+1 < len(s.src) && s.src[s.at] == '\\' && strings.IndexByte("ntr \n", s.src[s.at+1]) >= 0
}

func space(c byte) bool { return c == ' ' || c == '\n' || c == '\t' || c == '\r' }
