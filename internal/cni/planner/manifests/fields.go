// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package manifests

import (
	"fmt"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/weftnet/weft/internal/cni/cnierr"
	"github.com/weftnet/weft/internal/cni/plan"
	"github.com/weftnet/weft/internal/yamltext"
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

// object returns the fields of a mapping, including merged ones. An absent or null node has none.
func (r *fieldReader) object(n *yaml.Node, field string) map[string]*yaml.Node {
	out := map[string]*yaml.Node{}
	for m, depth := range yamltext.Merged(n) {
		if isNull(m) {
			continue
		}
		r.seen += 1 + len(m.Content)/2
		switch {
		case m.Kind != yaml.MappingNode:
			r.failAt(m, field, "must be an object")
		case depth > maxListDepth || r.seen > maxFields:
			r.fail(field, "has too many YAML merge keys (<<)")
			return out
		default:
			r.addFields(out, m, field)
		}
	}
	return out
}

// addFields adds the fields that the mapping n has itself and out lacks.
func (r *fieldReader) addFields(out map[string]*yaml.Node, n *yaml.Node, field string) {
	own := make(map[string]bool, len(n.Content)/2)
	for key, value := range yamltext.Pairs(n) {
		switch key = yamltext.Target(key); {
		case key.Kind != yaml.ScalarNode:
			r.fail(field, "has a key that is not a string")
		case key.Tag == yamltext.MergeTag:
			continue
		case own[key.Value]:
			r.failAt(key, field, "has the key %s twice", cnierr.Quote(key.Value))
		default:
			own[key.Value] = true
			if _, ok := out[key.Value]; !ok {
				out[key.Value] = value
			}
		}
	}
}

// text returns a string field, or "" if it is absent or null.
func (r *fieldReader) text(fields map[string]*yaml.Node, prefix, key string) string {
	n := yamltext.Target(fields[key])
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

func isNull(n *yaml.Node) bool {
	if n == nil || n.Kind == 0 {
		return true
	}
	return n.Kind == yaml.ScalarNode && n.ShortTag() == "!!null"
}
