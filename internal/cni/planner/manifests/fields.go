// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package manifests

import (
	"fmt"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/weftnet/weft/internal/cni/cnierr"
	"github.com/weftnet/weft/internal/cni/plan"
)

// fieldReader reads an object's fields and keeps the first error.
type fieldReader struct {
	field  string
	err    error
	seen   int             // fields visited
	offset int             // lines before the document
	at     int             // line of the error in the document, or 0
	marks  map[string]Mark // nil unless Set.Inspect is set
	added  plan.NADRef     // see Object.Ref
}

// place returns the error's position if marks are enabled, and otherwise the object's.
func (r *fieldReader) place(object Place) Place {
	if r.marks != nil && r.at > 0 {
		object.Line = r.offset + r.at
	}
	return object
}

// failAt records an error at node n.
func (r *fieldReader) failAt(n *yaml.Node, field, format string, args ...any) {
	if r.err == nil {
		r.at = n.Line
	}
	r.fail(field, format, args...)
}

func (r *fieldReader) fail(field, format string, args ...any) {
	if r.err == nil {
		r.field, r.err = field, fmt.Errorf(format, args...)
	}
}

// object returns the fields of a mapping. An absent or null node has none.
func (r *fieldReader) object(n *yaml.Node, field string) map[string]*yaml.Node {
	out := map[string]*yaml.Node{}
	r.fields(out, n, field, 0)
	return out
}

// fields adds the fields of n to out, resolving merge keys (<<).
func (r *fieldReader) fields(out map[string]*yaml.Node, n *yaml.Node, field string, depth int) {
	n = target(n)
	if isNull(n) {
		return
	}
	r.seen += 1 + len(n.Content)/2
	switch {
	case n.Kind != yaml.MappingNode:
		r.failAt(n, field, "must be an object")
		return
	case depth > maxListDepth || r.seen > maxFields:
		r.fail(field, "has too many YAML merge keys (<<)")
		return
	}
	own := make(map[string]bool, len(n.Content)/2)
	var merged []*yaml.Node
	for i := 0; i+1 < len(n.Content); i += 2 {
		key, value := target(n.Content[i]), n.Content[i+1]
		switch {
		case key.Kind != yaml.ScalarNode:
			r.fail(field, "has a key that is not a string")
		case key.Tag == "!!merge":
			merged = append(merged, value)
		case own[key.Value]:
			r.failAt(key, field, "has the key %s twice", cnierr.Quote(key.Value))
		default:
			own[key.Value] = true
			if _, ok := out[key.Value]; !ok {
				out[key.Value] = value
			}
		}
	}
	for _, m := range merged {
		if m = target(m); m.Kind != yaml.SequenceNode {
			r.fields(out, m, field, depth+1)
			continue
		}
		for _, one := range m.Content {
			r.fields(out, one, field, depth+1)
		}
	}
}

// text returns a string field, or "" if it is absent or null.
func (r *fieldReader) text(fields map[string]*yaml.Node, prefix, key string) string {
	n := target(fields[key])
	if isNull(n) {
		return ""
	}
	if n.Kind != yaml.ScalarNode {
		r.failAt(n, prefix+cnierr.Bound(key, 64), "must be a string; quote the JSON or write it as a block scalar (|)")
		return ""
	}
	if r.marks != nil {
		r.marks[prefix+key] = Mark{Line: r.offset + n.Line, Column: n.Column}
	}
	switch tag := n.ShortTag(); tag {
	case "!!str", "!!timestamp": // an unquoted date is a string to Kubernetes
		return n.Value
	default:
		r.failAt(n, prefix+cnierr.Bound(key, 64), "must be a string, not %s %s: quote it", strings.TrimPrefix(tag, "!!"), cnierr.Quote(n.Value))
		return ""
	}
}

// target resolves an alias.
func target(n *yaml.Node) *yaml.Node {
	if n != nil && n.Kind == yaml.AliasNode {
		return n.Alias
	}
	return n
}

func isNull(n *yaml.Node) bool {
	return n == nil || n.Kind == 0 || n.Kind == yaml.ScalarNode && n.ShortTag() == "!!null"
}
