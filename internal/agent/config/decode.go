// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package config

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/weftnet/weft/internal/agent/cni/conflist"
	"github.com/weftnet/weft/internal/cni/cnierr"
)

// decoder decodes one file and collects its errors.
type decoder struct {
	file     string
	config   Config
	fields   map[string]field
	sections map[string]bool
	errs     []error
}

func decode(file string, data []byte) (Config, []error) {
	d := &decoder{file: file, config: Defaults(), fields: map[string]field{}, sections: map[string]bool{}}
	for _, f := range d.config.fields() {
		d.fields[f.Name] = f
		if section, _, nested := strings.Cut(f.Name, "."); nested {
			d.sections[section] = true
		}
	}
	d.document(data)
	return d.config, d.errs
}

// fail records an error. line is 0 if unknown.
func (d *decoder) fail(line int, key, format string, args ...any) {
	d.errs = append(d.errs, &Error{d.place(line), key, fmt.Sprintf(format, args...)})
}

func (d *decoder) place(line int) string {
	if line == 0 {
		return d.file
	}
	return fmt.Sprintf("%s:%d", d.file, line)
}

func (d *decoder) document(data []byte) {
	dec := yaml.NewDecoder(strings.NewReader(string(data)))
	var doc, second yaml.Node
	switch err := dec.Decode(&doc); {
	case errors.Is(err, io.EOF):
		return // no document: use the defaults
	case err != nil:
		d.fail(0, "", "invalid YAML: %s", cnierr.Bound(strings.TrimPrefix(err.Error(), "yaml: "), 256))
		return
	}
	if err := dec.Decode(&second); !errors.Is(err, io.EOF) {
		line := second.Line
		d.fail(line, "", "must contain only one YAML document")
	}
	if doc.Kind == yaml.DocumentNode && len(doc.Content) == 1 && !null(doc.Content[0]) {
		d.mapping(doc.Content[0], "")
	}
}

// mapping decodes a section, or the top level if section is empty.
func (d *decoder) mapping(n *yaml.Node, section string) {
	if n.Kind != yaml.MappingNode {
		d.fail(n.Line, section, "is %s; expected a mapping", kind(n))
		return
	}
	seen := map[string]int{}
	for i := 0; i+1 < len(n.Content); i += 2 {
		key, value := n.Content[i], n.Content[i+1]
		if key.Kind != yaml.ScalarNode || key.ShortTag() != "!!str" {
			d.fail(key.Line, section, "has a key that is %s; expected a string", kind(key))
			continue
		}
		path := key.Value
		if section != "" {
			path = section + "." + key.Value
		}
		if line, twice := seen[key.Value]; twice {
			d.fail(key.Line, printable(path), "duplicate key, first set on line %d", line)
			continue
		}
		seen[key.Value] = key.Line
		d.member(path, key, value)
	}
}

// member decodes one key. A null value means unset.
func (d *decoder) member(path string, key, value *yaml.Node) {
	f, known := d.fields[path]
	known = known && !strings.Contains(key.Value, ".") // dotted keys are not a shorthand for nesting
	name, inCNI := strings.CutPrefix(path, "cni.")
	inCNI = inCNI && name == key.Value
	switch {
	case key.Value == path && d.sections[path]:
		if !null(value) {
			d.mapping(value, path)
		}
	case known && null(value):
	case known:
		if err := f.set(value); err != nil {
			d.fail(value.Line, path, "%v", err)
			return
		}
		d.config.origins[path] = d.place(value.Line)
	case inCNI && isConfKey(name):
		if err := conflist.CheckExtraKey(name); err != nil {
			d.fail(key.Line, path, "%v", err)
			return
		}
		d.confMember(name, value)
	default:
		d.fail(key.Line, printable(path), "unknown key%s", hint(path, strings.Contains(key.Value, ".")))
	}
}

// confMember decodes a pass-through key.
func (d *decoder) confMember(name string, value *yaml.Node) {
	if null(value) {
		return
	}
	plain, err := toJSON(value, 0)
	var raw []byte
	if err == nil {
		raw, err = json.Marshal(plain)
	}
	if err != nil {
		d.fail(value.Line, "cni."+name, "%v", err)
		return
	}
	d.config.CNI.Conf[name] = raw
	d.config.origins["cni."+name] = d.place(value.Line)
}

// hint suggests a key for a misspelled or misplaced one. dotted is set if the key was written with dots.
func hint(path string, dotted bool) string {
	var names []string
	for _, k := range Keys() {
		names = append(names, k.Name)
	}
	agentKeys := len(names)
	for _, k := range ConfKeys() {
		names = append(names, "cni."+k)
	}
	last := func(name string) string { return name[strings.LastIndexByte(name, '.')+1:] }
	i := slices.IndexFunc(names, func(name string) bool { return strings.EqualFold(name, path) })
	if i < 0 && strings.Contains(path, ".") {
		names = names[:agentKeys] // a CNI key in another section is more likely a mistake of its own
	}
	if i < 0 {
		i = slices.IndexFunc(names, func(name string) bool { return strings.EqualFold(last(name), last(path)) })
	}
	switch {
	case i < 0:
		return ""
	case dotted:
		return "; write it nested, as " + strings.ReplaceAll(names[i], ".", ": {") + ": …" + strings.Repeat("}", strings.Count(names[i], "."))
	}
	return "; did you mean " + names[i] + "?"
}

// printable shortens and sanitizes a key for an error message.
func printable(path string) string { return cnierr.Bound(path, 128) }

func null(n *yaml.Node) bool { return n.Kind == yaml.ScalarNode && n.ShortTag() == "!!null" }

// kind describes a node for an error message.
func kind(n *yaml.Node) string {
	switch n.Kind {
	case yaml.MappingNode:
		return "a mapping"
	case yaml.SequenceNode:
		return "a list"
	case yaml.AliasNode:
		return "a YAML alias (not supported)"
	default:
	}
	switch n.ShortTag() {
	case "!!str":
		return "the string " + cnierr.Quote(n.Value)
	case "!!int", "!!float":
		return "the number " + cnierr.Bound(n.Value, 64)
	case "!!bool":
		return "the boolean " + cnierr.Bound(n.Value, 64)
	case "!!null":
		return "empty"
	}
	return "a value of type " + cnierr.Bound(n.ShortTag(), 64)
}
