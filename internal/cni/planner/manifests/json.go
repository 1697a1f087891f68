// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package manifests

import (
	"bytes"
	"encoding/json"
	"errors"
	"io"
	"strconv"

	"go.yaml.in/yaml/v3"
)

// maxJSONDepth limits nesting.
const maxJSONDepth = 1000

// jsonDecoder converts JSON to YAML nodes with line numbers. The YAML parser itself rejects some valid
// JSON, such as tabs and escaped surrogate pairs.
type jsonDecoder struct {
	dec  *json.Decoder
	text []byte
	seen int // bytes already scanned for line feeds
	at   int // 1-based line at that offset

	items []span // the last top-level value's "items", which its node omits
}

// newJSONDecoder reads text, which is preceded by the given number of lines.
func newJSONDecoder(text []byte, lines int) *jsonDecoder {
	d := &jsonDecoder{dec: json.NewDecoder(bytes.NewReader(text)), text: text, at: lines + 1}
	d.dec.UseNumber()
	return d
}

// line returns the line of the last token.
func (d *jsonDecoder) line() int {
	if end := int(d.dec.InputOffset()); end > d.seen {
		d.at += bytes.Count(d.text[d.seen:end], []byte("\n"))
		d.seen = end
	}
	return d.at
}

// next returns the next value, or io.EOF. depth is 0 for a top-level value.
func (d *jsonDecoder) next(depth int) (*yaml.Node, error) {
	d.items = nil
	t, err := d.dec.Token()
	if err != nil {
		return nil, err
	}
	n, err := d.value(t, depth)
	if errors.Is(err, io.EOF) {
		err = io.ErrUnexpectedEOF
	}
	return n, err
}

// value reads the value that begins with the token t.
func (d *jsonDecoder) value(t json.Token, depth int) (*yaml.Node, error) {
	if depth > maxJSONDepth {
		return nil, errors.New("values are nested too deeply")
	}
	n := &yaml.Node{Kind: yaml.ScalarNode, Line: d.line()}
	switch t := t.(type) {
	case string:
		n.Tag = "!!str"
		n.Value = t
		n.Style = yaml.DoubleQuotedStyle
	case json.Number:
		n.Tag, n.Value = "!!float", t.String()
		if _, err := t.Int64(); err == nil {
			n.Tag = "!!int"
		}
	case bool:
		n.Tag, n.Value = "!!bool", strconv.FormatBool(t)
	case nil:
		n.Tag = "!!null"
	case json.Delim:
		n.Kind, n.Tag = yaml.SequenceNode, "!!seq"
		if t == '{' {
			n.Kind, n.Tag = yaml.MappingNode, "!!map"
		}
		return n, d.children(n, depth)
	}
	return n, nil
}

// children reads up to the closing bracket. An object's keys and values alternate, as in a
// YAML mapping node.
func (d *jsonDecoder) children(n *yaml.Node, depth int) error {
	for d.dec.More() {
		t, err := d.dec.Token()
		if err != nil {
			return err
		}
		if i := len(n.Content); depth == 0 && t == json.Delim('[') && i%2 == 1 && n.Content[i-1].Value == "items" {
			if err := d.skipItems(); err != nil {
				return err
			}
		}
		child, err := d.value(t, depth+1)
		if err != nil {
			return err
		}
		n.Content = append(n.Content, child)
	}
	_, err := d.dec.Token()
	return err
}

// skipItems records the elements of an array in d.items without converting them.
func (d *jsonDecoder) skipItems() error {
	var raw json.RawMessage
	for d.dec.More() {
		if err := d.dec.Decode(&raw); err != nil {
			return err
		}
		end := int(d.dec.InputOffset())
		d.items = append(d.items, span{d.text[end-len(raw) : end], d.line() - 1 - bytes.Count(raw, []byte("\n"))})
	}
	return nil
}
