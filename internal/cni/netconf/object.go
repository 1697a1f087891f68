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

// Object is a JSON object that preserves key order and the bytes of values across edits. The zero
// value is an empty object.
type Object struct {
	raw     []byte // the parsed input; nil after an edit
	members []member
}

type member struct {
	key   []byte // as written, with quotes and escapes
	name  string // decoded
	value json.RawMessage
}

// ParseObject parses a JSON object. The Object retains b.
func ParseObject(b []byte) (*Object, error) {
	o := &Object{raw: slices.Clip(bytes.TrimSpace(b))}
	d := json.NewDecoder(bytes.NewReader(b))
	if open, _ := d.Token(); open != json.Delim('{') || !json.Valid(b) {
		return nil, typeError(b, "an object")
	}
	for d.More() {
		start := d.InputOffset()
		name, err := d.Token()
		if err != nil {
			return nil, err
		}
		m := member{key: bytes.TrimLeft(b[start:d.InputOffset()], ", \t\r\n")}
		m.name, _ = name.(string)
		if err := d.Decode(&m.value); err != nil {
			return nil, err
		}
		o.members = append(o.members, m)
	}
	return o, nil
}

// typeError explains why b is not the wanted kind of JSON value.
func typeError(b []byte, want string) error {
	if err := CheckJSON(b); err != nil {
		return err
	}
	return fmt.Errorf("is %s, expected %s", Kind(b), want)
}

// CheckJSON returns an error, with the byte offset, if b is not a single JSON value.
func CheckJSON(b []byte) error {
	if json.Valid(b) {
		return nil
	}
	if len(bytes.TrimSpace(b)) == 0 {
		return errors.New("is empty, expected JSON")
	}
	var raw json.RawMessage
	err := json.Unmarshal(b, &raw)
	if syntax, ok := errors.AsType[*json.SyntaxError](err); ok {
		return fmt.Errorf("is not JSON, at byte %d: %w", syntax.Offset, err)
	}
	return fmt.Errorf("is not JSON: %w", err)
}

// Elements splits a JSON array into its raw values.
func Elements(b []byte) ([]json.RawMessage, error) {
	var all []json.RawMessage
	if json.Unmarshal(b, &all) != nil || all == nil {
		return nil, typeError(b, "an array")
	}
	return all, nil
}

// Get returns the value of a key. As in encoding/json, the last duplicate wins.
func (o *Object) Get(key string) (json.RawMessage, bool) {
	for _, m := range slices.Backward(o.members) {
		if m.name == key {
			return m.value, true
		}
	}
	return nil, false
}

// Text returns the value of a key, or "" if it is absent or not a string.
func (o *Object) Text(key string) string {
	raw, _ := o.Get(key)
	if s, err := Decode[string](raw, "a string"); err == nil {
		return s
	}
	return ""
}

// Objects returns the objects in the array at key, and skips other elements.
func (o *Object) Objects(key string) (all []*Object) {
	raw, _ := o.Get(key)
	elements, _ := Elements(raw)
	for _, e := range elements {
		if element, err := ParseObject(e); err == nil {
			all = append(all, element)
		}
	}
	return all
}

// Plugins returns the plugins of a conflist without validating them, or o itself if it is one plugin.
func (o *Object) Plugins() []*Object {
	if raw, ok := o.Get("plugins"); !ok || IsNull(raw) {
		return []*Object{o}
	}
	return o.Objects("plugins")
}

// Inherit copies the keys that a runtime passes from a conflist to its plugins, and returns o.
func (o *Object) Inherit(list *Object) *Object {
	for _, key := range []string{"cniVersion", "name"} {
		if value, ok := list.Get(key); ok && o != list {
			o.Set(key, value)
		}
	}
	return o
}

// getFold is like Get but ignores letter case, as encoding/json does for struct fields.
func (o *Object) getFold(key string) (json.RawMessage, bool) {
	m, ok := o.memberFold(key)
	return m.value, ok
}

// memberFold returns the last member whose name is key in any letter case.
func (o *Object) memberFold(key string) (member, bool) {
	for _, m := range slices.Backward(o.members) {
		if strings.EqualFold(m.name, key) {
			return m, true
		}
	}
	return member{}, false
}

// Set replaces the first occurrence of key and drops its duplicates, or appends the key. value must be
// valid JSON.
func (o *Object) Set(key string, value json.RawMessage) {
	o.set(member{key: String(key), name: key, value: value})
}

// Merge sets every key of other in o.
func (o *Object) Merge(other *Object) {
	for _, m := range other.members {
		o.set(m)
	}
}

func (o *Object) set(to member) {
	o.raw = nil
	for i := range o.members {
		if m := &o.members[i]; m.name == to.name {
			m.value = to.value
			rest := slices.DeleteFunc(o.members[i+1:], func(m member) bool { return m.name == to.name })
			o.members = o.members[:i+1+len(rest)]
			return
		}
	}
	o.members = append(o.members, to)
}

// Delete removes a key and its duplicates.
func (o *Object) Delete(key string) {
	o.raw = nil
	o.members = slices.DeleteFunc(o.members, func(m member) bool { return m.name == key })
}

// Keys returns the keys in order, including duplicates.
func (o *Object) Keys() []string {
	keys := make([]string, len(o.members))
	for i := range o.members {
		keys[i] = o.members[i].name
	}
	return keys
}

// Bytes returns the object as JSON. An unedited object is returned exactly as parsed; an edited one
// loses only the whitespace between members.
func (o *Object) Bytes() []byte {
	if o.raw != nil {
		return o.raw
	}
	b := []byte{'{'}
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

// IsNull reports whether raw is null, which this package treats like an absent key.
func IsNull(raw json.RawMessage) bool { return string(raw) == "null" }

// Decode unmarshals raw into a T. want describes T in errors, for example "a string".
func Decode[T any](raw json.RawMessage, want string) (T, error) {
	var v T
	if err := json.Unmarshal(raw, &v); err != nil {
		return v, fmt.Errorf("is %s, expected %s", describe(raw), want)
	}
	// encoding/json silently replaces invalid text with U+FFFD.
	if s, ok := any(v).(string); ok && strings.ContainsRune(s, utf8.RuneError) && !isText(raw) {
		return v, errors.New("contains an unpaired surrogate or invalid UTF-8")
	}
	return v, nil
}

// isText reports whether a JSON string is valid UTF-8 without unpaired surrogate escapes.
func isText(raw []byte) bool {
	for i := 0; i < len(raw); i++ {
		if raw[i] != '\\' {
			continue
		}
		r, ok := utf16Escape(raw[i:])
		switch {
		case !ok:
			i++ // a two-character escape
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

const utf16Len = len(`\u0000`)

// utf16Escape decodes the Unicode escape at the start of raw.
func utf16Escape(raw []byte) (unit rune, ok bool) {
	if len(raw) < utf16Len || raw[0] != '\\' || raw[1] != 'u' {
		return 0, false
	}
	n, err := strconv.ParseUint(string(raw[2:utf16Len]), 16, 16)
	return rune(n), err == nil
}

// KnownValues returns the value of each of names in o, or nil if it is absent or null. Like Multus, it
// ignores letter case and uses the last duplicate. It warns about both, and about unknown keys.
func KnownValues(o *Object, names []string, warn func(key, text string)) []json.RawMessage {
	values := make([]json.RawMessage, len(names))
	for _, m := range o.members {
		at := slices.Index(names, m.name)
		if at < 0 {
			spelled := m.name
			if at = slices.IndexFunc(names, func(n string) bool { return strings.EqualFold(n, spelled) }); at < 0 {
				warn(cnierr.Bound(spelled, maxName), "unknown key; Weft ignores it")
				continue
			}
			warn(cnierr.Bound(spelled, maxName), "is read as "+names[at])
		}
		if values[at] != nil {
			warn(names[at], "duplicate key; the last value is used")
		}
		values[at] = m.value
	}
	for i, value := range values {
		if IsNull(value) {
			values[i] = nil
		}
	}
	return values
}

// describe is like Kind but returns short numbers verbatim.
func describe(raw json.RawMessage) string {
	if kind := Kind(raw); kind == "a number" && len(raw) <= 32 {
		return string(raw)
	}
	return Kind(raw)
}

// String encodes s as JSON.
func String(s string) json.RawMessage { return encode(s) }

// StringList encodes a list as a JSON array, even if it is nil.
func StringList(all []string) json.RawMessage { return encode(append([]string{}, all...)) }

func encode[T string | []string](v T) json.RawMessage {
	var b bytes.Buffer
	e := json.NewEncoder(&b)
	e.SetEscapeHTML(false)
	_ = e.Encode(v) // cannot fail for strings
	return bytes.TrimSpace(b.Bytes())
}
