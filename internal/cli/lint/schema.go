// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package lint

import (
	"reflect"
	"slices"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/weftnet/weft/internal/rule"
)

// schemaChecker compares YAML nodes with a Go type.
type schemaChecker struct {
	object driverObject
	found  []Finding
	lines  map[string]int // line by field path
	bad    []string       // paths of fields with the wrong type
}

// maxFields limits the expansion of YAML aliases in one object.
const maxFields = 1 << 18

// mistyped reports whether a field or one of its parents has the wrong type. Validating its value
// would only repeat that error.
func (c *schemaChecker) mistyped(path string) bool {
	return slices.ContainsFunc(c.bad, func(bad string) bool {
		rest, ok := strings.CutPrefix(path, bad)
		return ok && (rest == "" || rest[0] == '.' || rest[0] == '[')
	})
}

// line returns the line of a field or of its nearest existing parent.
func (c *schemaChecker) line(path string) int {
	for path != "" {
		if line, ok := c.lines[path]; ok {
			return line
		}
		path = path[:max(strings.LastIndexAny(path, ".["), 0)]
	}
	return c.object.node.Line
}

// prune returns the part of n that matches t, or nil, and records each field's line. Unknown fields
// are warnings, because the API server drops them. Wrong types are errors. A mistyped list element
// becomes null, so that the other indexes do not change.
func (c *schemaChecker) prune(n *yaml.Node, t reflect.Type, path string, line int) *yaml.Node {
	n = resolved(n)
	c.lines[path] = line
	if n.Tag == "!!null" || len(c.lines) > maxFields {
		return nil
	}

	for t.Kind() == reflect.Pointer {
		t = t.Elem()
	}
	out := *n
	out.Anchor = ""
	if value, is := boolean(n); is {
		out.Tag, out.Value = "!!bool", strconv.FormatBool(value)
	}

	wants := map[reflect.Kind]string{
		reflect.String: "!!str", reflect.Int: "!!int", reflect.Int64: "!!int", reflect.Bool: "!!bool", reflect.Slice: "!!seq",
		reflect.Struct: "!!map", reflect.Map: "!!map",
	}
	if want := wants[t.Kind()]; out.ShortTag() != want {
		c.report(rule.InvalidDriverConfig, line, path, "is "+typeNames(out.ShortTag())+", must be "+typeNames(want)+quoting(want, n))
		c.bad = append(c.bad, path)
		return nil
	}

	switch t.Kind() { //nolint:exhaustive // others are scalars
	case reflect.Slice:
		out.Content = nil
		for i, item := range n.Content {
			pruned := c.prune(item, t.Elem(), path+"["+strconv.Itoa(i)+"]", item.Line)
			if pruned == nil {
				pruned = &yaml.Node{Kind: yaml.ScalarNode, Tag: "!!null"}
			}
			out.Content = append(out.Content, pruned)
		}
	case reflect.Map, reflect.Struct:
		out.Content = c.members(n, t, path)
	}
	return &out
}

// boolean recognises YAML 1.1 booleans such as "yes", which kubectl accepts.
func boolean(n *yaml.Node) (value, is bool) {
	if n.Kind != yaml.ScalarNode || n.Style&(yaml.DoubleQuotedStyle|yaml.SingleQuotedStyle|yaml.LiteralStyle|yaml.FoldedStyle|yaml.TaggedStyle) != 0 {
		return false, false
	}
	value = slices.Contains([]string{"y", "Y", "yes", "Yes", "YES", "on", "On", "ON"}, n.Value)
	return value, value || slices.Contains([]string{"n", "N", "no", "No", "NO", "off", "Off", "OFF"}, n.Value)
}

func (c *schemaChecker) members(n *yaml.Node, t reflect.Type, path string) []*yaml.Node {
	var content []*yaml.Node
	seen := map[string]bool{}
	for i := 0; i+1 < len(n.Content); i += 2 {
		key, value := n.Content[i], n.Content[i+1]
		at := path + "." + key.Value
		of, known := memberType(t, key.Value)
		switch {
		case seen[key.Value]:
			c.report(rule.InvalidDriverConfig, key.Line, at, "is defined twice")
			continue
		case !known:
			c.report(rule.UnknownKey, key.Line, at, "is an unknown field and has no effect")
			continue
		}
		seen[key.Value] = true
		if pruned := c.prune(value, of, at, key.Line); pruned != nil {
			content = append(content, key, pruned)
		}
	}
	return content
}

// memberType returns the type of a map value or struct field.
func memberType(t reflect.Type, key string) (reflect.Type, bool) {
	if t.Kind() == reflect.Map {
		return t.Elem(), true
	}
	for field := range t.Fields() {
		if name, _, _ := strings.Cut(field.Tag.Get("json"), ","); name == key {
			return field.Type, true
		}
	}
	return nil, false
}

func typeNames(tag string) string {
	names := map[string]string{
		"!!str": "a string", "!!int": "a whole number", "!!float": "a number", "!!bool": "true or false", "!!seq": "a list",
		"!!map": "an object",
	}
	if name, ok := names[tag]; ok {
		return name
	}
	return "a " + strings.TrimPrefix(tag, "!!")
}

// quoting suggests quotes for a scalar such as 0x15b3.
func quoting(want string, n *yaml.Node) string {
	if want != "!!str" || n.Kind != yaml.ScalarNode {
		return ""
	}
	return ": write " + strconv.Quote(n.Value)
}

func (c *schemaChecker) report(id rule.ID, line int, field, text string) {
	c.found = append(c.found, c.object.locate(id.At(c.object.object(), field, text), line))
}
