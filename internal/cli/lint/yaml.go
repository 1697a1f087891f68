// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package lint

import (
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/weftnet/weft/internal/yamltext"
)

// Short names for this package's many lookups.
var pairs, elements = yamltext.Pairs, yamltext.Elements

// child returns the node at a path of mapping keys, or nil.
func child(n *yaml.Node, path ...string) *yaml.Node {
	n = resolved(n)
	if len(path) == 0 {
		return n
	}
	for key, value := range pairs(n) {
		if key.Value == path[0] {
			return child(value, path[1:]...)
		}
	}
	return nil
}

// resolved follows an alias and expands merge keys (<<) in place. It keeps the mapping's own duplicate
// keys, which lint reports.
func resolved(n *yaml.Node) *yaml.Node {
	n = yamltext.Target(n)
	merges := func(key *yaml.Node) bool { return key.Tag == yamltext.MergeTag }
	if n == nil || n.Kind != yaml.MappingNode || !slices.ContainsFunc(n.Content, merges) {
		return n
	}
	var content []*yaml.Node
	have := map[string]bool{}
	for m := range yamltext.Merged(n) {
		for key, value := range pairs(m) {
			if !merges(key) && (m == n || !have[key.Value]) {
				have[key.Value] = true
				content = append(content, key, value)
			}
		}
	}
	n.Content = content
	return n
}

func scalar(n *yaml.Node) string {
	if n == nil || n.Kind != yaml.ScalarNode {
		return ""
	}
	return n.Value
}

// textAt returns the scalar at a path of mapping keys, or "".
func textAt(n *yaml.Node, path ...string) string { return scalar(child(n, path...)) }

// listAt returns the elements of the sequence at a path of mapping keys, or nil.
func listAt(n *yaml.Node, path ...string) []*yaml.Node { return elements(child(n, path...)) }

// fieldLine returns the line of a field such as "spec.config[0].opaque", or of its nearest existing
// parent. The longest key wins, because keys may contain dots, and among duplicates the last.
func fieldLine(n *yaml.Node, field string) int {
	line := n.Line
	for n != nil && field != "" {
		parent := resolved(n)
		path := strings.TrimPrefix(field, ".")
		n = nil
		if i, rest, ok := index(path); ok && i >= 0 && i < len(elements(parent)) {
			n = parent.Content[i]
			field = rest
			line = parent.Content[i].Line
		}
		for key, value := range pairs(parent) {
			rest, ok := strings.CutPrefix(path, key.Value)
			if ok && key.Value != "" && (n == nil || len(rest) <= len(field)) && (rest == "" || rest[0] == '.' || rest[0] == '[') {
				n = value
				field = rest
				line = key.Line
			}
		}
	}
	return line
}
