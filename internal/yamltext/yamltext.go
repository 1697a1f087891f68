// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

// Package yamltext walks parsed YAML, and writes values as YAML with the keys and order of their JSON
// encoding.
//
// The output means the same to YAML 1.1 readers, which take an unquoted 52:54:00:12:34:56 for a number
// and "on" for true.
package yamltext

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"strings"

	"go.yaml.in/yaml/v3"
)

// Marshal encodes v as YAML.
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

// node converts the next JSON value. The YAML parser cannot do this, because it rejects control
// characters and surrogate escapes.
func node(d *json.Decoder) (*yaml.Node, error) {
	token, err := d.Token()
	if err != nil {
		return nil, err
	}
	n := &yaml.Node{Kind: yaml.ScalarNode}
	switch t := token.(type) {
	case json.Delim:
		return collection(d, t)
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

// collection converts the object or array that begin opened.
func collection(d *json.Decoder, begin json.Delim) (*yaml.Node, error) {
	n := &yaml.Node{Kind: yaml.SequenceNode}
	if begin == '{' {
		n.Kind = yaml.MappingNode
	}
	for d.More() {
		child, err := node(d) // keys and values alternate
		if err != nil {
			return nil, err
		}
		n.Content = append(n.Content, child)
	}
	if begin == '{' {
		n.Content = dedupe(n.Content)
	}
	_, err := d.Token()
	return n, err
}

// dedupe keeps the last value of each key. JSON allows duplicate keys, but YAML does not.
func dedupe(pairs []*yaml.Node) []*yaml.Node {
	at := make(map[string]int, len(pairs)/2)
	kept := pairs[:0]
	for i := 0; i < len(pairs); i += 2 {
		if known, duplicate := at[pairs[i].Value]; duplicate {
			kept[known] = pairs[i+1]
			continue
		}
		kept = append(kept, pairs[i], pairs[i+1])
		at[pairs[i].Value] = len(kept) - 1
	}
	return kept
}

// indented reports whether s has several lines and starts with white space, which a block scalar would
// lose.
func indented(s string) bool {
	return strings.Contains(s, "\n") && strings.ContainsRune(" \t\n", rune(s[0]))
}

// ambiguous reports whether some YAML readers would misread s unless it is quoted.
func ambiguous(s string) bool {
	switch strings.ToLower(s) {
	case "y", "yes", "on", "n", "no", "off", "=", "<<":
		return true
	}
	return (strings.Contains(s, ":") && strings.Trim(s, "0123456789:_.+-") == "") || strings.ContainsAny(s, "\u0085\u2028\u2029\ufeff")
}
