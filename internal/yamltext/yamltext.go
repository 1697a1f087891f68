// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

// Package yamltext writes values as YAML, with the keys and the order of their JSON form.
//
// Invariants: any value that JSON can hold is written, whatever characters its texts have, and every reader
// reads the same: those of YAML 1.1 as well, to whom 52:54:00:12:34:56 is a number and on is true.
//
// It must not know what the values are.
//
// Implements: architecture 4.6 (-o yaml), 4.7.
package yamltext

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"strings"

	"go.yaml.in/yaml/v3"
)

// Marshal writes a value.
func Marshal(v any) ([]byte, error) {
	text, err := json.Marshal(v)
	if err != nil {
		return nil, err
	}
	d := json.NewDecoder(bytes.NewReader(text))
	d.UseNumber()
	n, err := node(d)
	if err != nil {
		return nil, err
	}
	const indent = 2
	var out bytes.Buffer
	y := yaml.NewEncoder(&out)
	y.SetIndent(indent)
	err = errors.Join(y.Encode(n), y.Close())
	return out.Bytes(), err
}

// node is the value that comes next. The parser of YAML is not asked for it, though JSON is YAML: it refuses
// control characters and half of what \u can say.
func node(d *json.Decoder) (*yaml.Node, error) {
	token, err := d.Token()
	if err != nil {
		return nil, err
	}
	n := &yaml.Node{Kind: yaml.ScalarNode}
	switch t := token.(type) {
	case json.Delim:
		return within(d, t)
	case string:
		n.SetString(t)
		if ambiguous(t) || indented(t) {
			n.Style = yaml.DoubleQuotedStyle
		}
	case nil:
		n.Value = "null"
	default: // a number or a boolean
		n.Value = fmt.Sprint(t)
	}
	return n, nil
}

// within is the object or list that has begun.
func within(d *json.Decoder, begin json.Delim) (*yaml.Node, error) {
	n := &yaml.Node{Kind: yaml.SequenceNode}
	if begin == '{' {
		n.Kind = yaml.MappingNode
	}
	for d.More() {
		child, err := node(d) // of an object, keys are values as well
		if err != nil {
			return nil, err
		}
		n.Content = append(n.Content, child)
	}
	if begin == '{' {
		n.Content = once(n.Content)
	}
	_, err := d.Token()
	return n, err
}

// once has each key once, with its last value: what JSON takes so, YAML refuses.
func once(pairs []*yaml.Node) []*yaml.Node {
	at := make(map[string]int, len(pairs)/2)
	kept := pairs[:0]
	for i := 0; i < len(pairs); i += 2 {
		if known, twice := at[pairs[i].Value]; twice {
			kept[known] = pairs[i+1]
			continue
		}
		kept = append(kept, pairs[i], pairs[i+1])
		at[pairs[i].Value] = len(kept) - 1
	}
	return kept
}

// indented text of several lines begins with white space, which readers of a block take for its indentation.
func indented(s string) bool {
	return strings.Contains(s, "\n") && strings.ContainsRune(" \t\n", rune(s[0]))
}

// ambiguous text is something else to some readers.
func ambiguous(s string) bool {
	switch strings.ToLower(s) {
	case "y", "yes", "on", "n", "no", "off", "=", "<<":
		return true
	}
	return strings.Contains(s, ":") && strings.Trim(s, "0123456789:_.+-") == "" || strings.ContainsAny(s, "\u0085\u2028\u2029\ufeff")
}
