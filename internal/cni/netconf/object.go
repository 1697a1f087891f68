// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package netconf

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"unicode/utf16"
	"unicode/utf8"

	"github.com/weftnet/weft/internal/cni/cnierr"
)

// Object is a JSON object that is edited without loss: keys keep their order and
// every value its bytes, as far as nobody set it. It is not safe for use by
// several goroutines while one of them edits.
type Object struct {
	raw     []byte // what was parsed; nil after an edit
	members []member
	keys    []byte // memory of the keys that were set
}

type member struct {
	key   []byte // as written, quotes included
	name  []byte // what that says
	value json.RawMessage
}

// ParseObject takes one JSON object. b must not change afterwards. The error
// says what b is instead.
func ParseObject(b []byte) (*Object, error) {
	o := &Object{}
	if err := o.Reset(b); err != nil {
		return nil, err
	}
	return o, nil
}

// Reset is ParseObject into an Object that is there: its edits go, its memory is used again.
func (o *Object) Reset(b []byte) error {
	if end := o.read(b, skipSpace(b, 0)); end < 0 || skipSpace(b, end) < len(b) {
		o.Clear()
		return typeError(b, "an object")
	}
	return nil
}

// Clear makes it the object without keys.
func (o *Object) Clear() { o.raw, o.members, o.keys = nil, o.members[:0], o.keys[:0] }

// read takes the object that begins at from and gives the index after it, or -1 where there is none.
func (o *Object) read(b []byte, from int) int {
	o.Clear()
	if from == len(b) || b[from] != '{' {
		return -1
	}
	if o.members == nil {
		o.members = make([]member, 0, min(8, len(b)/16+1))
	}
	i, more := firstItem(b, from, '}')
	for more {
		name, keyEnd := readKey(b, i)
		value := skipColon(b, keyEnd)
		end := skipValue(b, value, 1)
		if end < 0 {
			return -1
		}
		o.members = append(o.members, member{b[i:keyEnd], name, b[value:end:end]})
		i, more = nextItem(b, end, '}')
	}
	if i > 0 {
		o.raw = b[from:i:i]
	}
	return i
}

// readKey takes the key that begins at i: what it says, and the index after it.
func readKey(b []byte, i int) (name []byte, end int) {
	if i < len(b) && b[i] == '"' { // most keys are plain
		if quote := skipPlain(b, i+1); quote < len(b) && b[quote] == '"' {
			return b[i+1 : quote], quote + 1
		}
	}
	if end = skipString(b, i); end < 0 {
		return nil, -1
	}
	decoded, _ := Decode[string](b[i:end], "a string")
	return []byte(decoded), end
}

// CheckObject says what a value inside JSON that was parsed before is instead of an object.
func CheckObject(raw json.RawMessage) error {
	if len(raw) == 0 || raw[0] != '{' {
		return typeError(raw, "an object")
	}
	return nil
}

// typeError says what b is instead of a value that is needed.
func typeError(b []byte, want string) error {
	if err := CheckJSON(b); err != nil {
		return err
	}
	return fmt.Errorf("is %s, %s is needed", Kind(b), want)
}

// CheckJSON says whether b is one JSON value, and if not, where it stops being one.
func CheckJSON(b []byte) error {
	if end := skipValue(b, skipSpace(b, 0), 0); end > 0 && skipSpace(b, end) == len(b) {
		return nil
	}
	if len(bytes.TrimSpace(b)) == 0 {
		return errors.New("is empty, JSON is needed")
	}
	var raw json.RawMessage
	err := json.Unmarshal(b, &raw)
	if syntax, ok := errors.AsType[*json.SyntaxError](err); ok {
		return fmt.Errorf("is not JSON, at byte %d: %w", syntax.Offset, err)
	}
	return fmt.Errorf("is not JSON: %w", err)
}

// Elements splits a JSON array into its values' bytes. The error says what b is instead.
func Elements(b []byte) ([]json.RawMessage, error) {
	i := skipSpace(b, 0)
	if i == len(b) || b[i] != '[' {
		return nil, typeError(b, "an array")
	}
	var all []json.RawMessage
	i, more := firstItem(b, i, ']')
	for more {
		end := skipValue(b, i, 1)
		if end < 0 {
			return nil, CheckJSON(b)
		}
		all = append(all, b[i:end:end])
		i, more = nextItem(b, end, ']')
	}
	if i < 0 || skipSpace(b, i) < len(b) {
		return nil, CheckJSON(b)
	}
	return all, nil
}

// Get gives the value of a key; of a key written twice the last one, as
// encoding/json has it.
func (o *Object) Get(key string) (json.RawMessage, bool) {
	for i := len(o.members) - 1; i >= 0; i-- {
		if m := &o.members[i]; string(m.name) == key {
			return m.value, true
		}
	}
	return nil, false
}

// Set gives a key a value, which must be valid JSON: in the place where the key
// stands first, dropping its duplicates, or at the end.
func (o *Object) Set(key string, value json.RawMessage) {
	from := len(o.keys)
	o.keys = append(o.keys, key...)
	quote := len(o.keys)
	o.keys = appendString(o.keys, key)
	o.set(member{key: o.keys[quote:], name: o.keys[from:quote], value: value})
}

// Merge sets every key of another object, in its order and as it is written there. The
// other one must stay as it is for as long as this one is in use.
func (o *Object) Merge(other *Object) {
	for _, m := range other.members {
		o.set(m)
	}
}

// set takes over a member: its value where the key is there already, else all of it.
func (o *Object) set(to member) {
	o.raw = nil
	for i := range o.members {
		if m := &o.members[i]; bytes.Equal(m.name, to.name) {
			m.value = to.value
			rest := slices.DeleteFunc(o.members[i+1:], func(m member) bool { return bytes.Equal(m.name, to.name) })
			o.members = o.members[:i+1+len(rest)]
			return
		}
	}
	o.members = append(o.members, to)
}

// Delete removes a key and its duplicates.
func (o *Object) Delete(key string) {
	o.raw = nil
	o.members = slices.DeleteFunc(o.members, func(m member) bool { return string(m.name) == key })
}

// Keys gives the keys in the order in which they are written, duplicates included.
func (o *Object) Keys() []string {
	keys := make([]string, len(o.members))
	for i := range o.members {
		keys[i] = string(o.members[i].name)
	}
	return keys
}

// Bytes gives the object as JSON: the very bytes that were parsed when nothing
// was edited, else compact between the members and unchanged inside them.
func (o *Object) Bytes() []byte {
	if o.raw != nil {
		return o.raw
	}
	size := len("{}")
	for i := range o.members {
		size += len(o.members[i].key) + len(o.members[i].value) + len(":,")
	}
	b := append(make([]byte, 0, size), '{')
	for i := range o.members {
		if i > 0 {
			b = append(b, ',')
		}
		b = append(append(b, o.members[i].key...), ':')
		b = append(b, o.members[i].value...)
	}
	return append(b, '}')
}

// Kind names the type of a JSON value for a message: "a string", "an array", "null".
func Kind(raw []byte) string {
	raw = bytes.TrimSpace(raw)
	if len(raw) == 0 {
		return "nothing"
	}
	switch raw[0] {
	case '{':
		return "an object"
	case '[':
		return "an array"
	case '"':
		return "a string"
	case 't', 'f':
		return "a boolean"
	case 'n':
		return "null"
	}
	return "a number"
}

// IsNull says whether a value is null, which everywhere here means the same as an absent key.
func IsNull(raw json.RawMessage) bool { return string(raw) == "null" }

// Decode reads raw strictly as a T; want names T for the message ("a string").
func Decode[T any](raw json.RawMessage, want string) (T, error) {
	var v T // stays off the heap
	if s, ok := any(&v).(*string); ok && len(raw) > 0 && raw[0] == '"' && skipPlain(raw, 1) == len(raw)-1 {
		*s = string(raw[1 : len(raw)-1]) // most values are such strings
		return v, nil
	}
	return decodeAny[T](raw, want)
}

func decodeAny[T any](raw json.RawMessage, want string) (T, error) {
	var v T
	if err := json.Unmarshal(raw, &v); err != nil {
		return v, fmt.Errorf("is %s, %s is needed", describe(raw), want)
	}
	// The decoder puts U+FFFD in place of what is no text: another value than was written.
	if s, ok := any(v).(string); ok && strings.ContainsRune(s, utf8.RuneError) && !isText(raw) {
		return v, errors.New("holds half a surrogate pair, or bytes that are no UTF-8")
	}
	return v, nil
}

// isText says whether every character of a JSON string is one: no half of a surrogate pair is
// written alone, and all bytes are UTF-8.
func isText(raw []byte) bool {
	for i := 0; i < len(raw); i++ {
		if raw[i] != '\\' {
			continue
		}
		r, ok := utf16Escape(raw[i:])
		switch {
		case !ok:
			i++ // \n and the like
		case utf16.IsSurrogate(r):
			low, _ := utf16Escape(raw[i+utf16Len:])
			if utf16.DecodeRune(r, low) == utf8.RuneError {
				return false
			}
			i += 2*utf16Len - 1
		default:
			i += utf16Len - 1
		}
	}
	return utf8.Valid(raw)
}

// utf16Len is the length of an escape that gives one unit of UTF-16.
const utf16Len = len(`\u0000`)

// utf16Escape is the unit that such an escape at the beginning of raw gives.
func utf16Escape(raw []byte) (unit rune, ok bool) {
	if len(raw) < utf16Len || raw[0] != '\\' || raw[1] != 'u' {
		return 0, false
	}
	n, err := strconv.ParseUint(string(raw[2:utf16Len]), 16, 16)
	return rune(n), err == nil
}

// Known puts into values, for each of names, what stands under that key of o: nil where it is
// absent or null. It warns of every other key, of duplicates (the last one counts) and of names
// in other capitals: Multus takes those, so manifests with them live.
func Known(values []json.RawMessage, o *Object, names []string, warn func(key, text string)) {
	clear(values)
	for i := range o.members {
		m := &o.members[i]
		at := slices.Index(names, string(m.name))
		if at < 0 {
			spelled := string(m.name)
			if at = slices.IndexFunc(names, func(n string) bool { return strings.EqualFold(n, spelled) }); at < 0 {
				warn(cnierr.Bound(spelled, maxName), "is a key that Weft does not know; it has no effect")
				continue
			}
			warn(cnierr.Bound(spelled, maxName), "is read as "+names[at])
		}
		if values[at] != nil {
			warn(names[at], "is written twice; the last one counts")
		}
		values[at] = m.value
	}
	for i, value := range values {
		if IsNull(value) {
			values[i] = nil
		}
	}
}

// describe is Kind, with the value itself where that is short and says more.
func describe(raw json.RawMessage) string {
	if kind := Kind(raw); kind == "a number" && len(raw) <= 32 {
		return string(raw)
	}
	return Kind(raw)
}

// String writes s as JSON.
func String(s string) json.RawMessage {
	return appendString(make([]byte, 0, len(s)+len(`""`)), s)
}

// StringList writes a list of strings as JSON.
func StringList(all []string) json.RawMessage {
	size := len("[]")
	for _, s := range all {
		size += len(s) + len(`"",`)
	}
	b := append(make([]byte, 0, size), '[')
	for i, s := range all {
		if i > 0 {
			b = append(b, ',')
		}
		b = appendString(b, s)
	}
	return append(b, ']')
}

func appendString(b []byte, s string) []byte {
	quote := len(b)
	b = append(append(append(b, '"'), s...), '"')
	if skipPlain(b, quote+1) == len(b)-1 {
		return b
	}
	var text bytes.Buffer
	e := json.NewEncoder(&text)
	e.SetEscapeHTML(false)
	_ = e.Encode(s) // a string cannot fail
	return append(b[:quote], bytes.TrimSpace(text.Bytes())...)
}
