// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package analyze

import (
	"iter"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"
)

// pairs yields the keys and values of a mapping, and nothing for other nodes.
func pairs(n *yaml.Node) iter.Seq2[*yaml.Node, *yaml.Node] {
	return func(yield func(key, value *yaml.Node) bool) {
		for i := 0; n != nil && n.Kind == yaml.MappingNode && i+1 < len(n.Content); i += 2 {
			if !yield(n.Content[i], n.Content[i+1]) {
				return
			}
		}
	}
}

// child returns the node at a path of mapping keys, or nil.
func child(n *yaml.Node, path ...string) *yaml.Node {
	if n = resolved(n); len(path) == 0 {
		return n
	}
	for key, value := range pairs(n) {
		if key.Value == path[0] {
			return child(value, path[1:]...)
		}
	}
	return nil
}

// resolved follows an alias and expands a merge key (<<) in place.
func resolved(n *yaml.Node) *yaml.Node {
	if n != nil && n.Kind == yaml.AliasNode {
		n = n.Alias
	}
	for key, value := range pairs(n) {
		if key.Tag == "!!merge" {
			// Remove the key first, so that a mapping that merges itself terminates.
			i := slices.Index(n.Content, key)
			n.Content = slices.Delete(n.Content, i, i+2)
			merge(n, resolved(value))
			break
		}
	}
	return n
}

// merge copies the keys that dst lacks from src, a mapping or a list of mappings.
func merge(dst, src *yaml.Node) {
	sources := []*yaml.Node{src}
	if src.Kind == yaml.SequenceNode {
		sources = src.Content
	}
	for _, source := range sources {
		for key, value := range pairs(resolved(source)) {
			if key.Tag != "!!merge" && child(dst, key.Value) == nil {
				dst.Content = append(dst.Content, key, value)
			}
		}
	}
}

func scalar(n *yaml.Node) string {
	if n == nil || n.Kind != yaml.ScalarNode {
		return ""
	}
	return n.Value
}

func elements(n *yaml.Node) []*yaml.Node {
	if n == nil || n.Kind != yaml.SequenceNode {
		return nil
	}
	return n.Content
}

// fieldLine returns the line of a field such as "spec.config[0].opaque", or of its nearest existing
// parent. The longest key wins, because keys may contain dots, and among duplicates the last.
func fieldLine(n *yaml.Node, field string) int {
	line := n.Line
	for n != nil && field != "" {
		parent, path := resolved(n), strings.TrimPrefix(field, ".")
		n = nil
		if i, rest, ok := index(path); ok && i >= 0 && i < len(elements(parent)) {
			n, field, line = parent.Content[i], rest, parent.Content[i].Line
		}
		for key, value := range pairs(parent) {
			rest, ok := strings.CutPrefix(path, key.Value)
			if ok && key.Value != "" && (n == nil || len(rest) <= len(field)) && (rest == "" || rest[0] == '.' || rest[0] == '[') {
				n, field, line = value, rest, key.Line
			}
		}
	}
	return line
}
