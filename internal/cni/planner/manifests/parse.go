// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package manifests

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/weftnet/weft/internal/cni/cnierr"
	"github.com/weftnet/weft/internal/cni/plan"
)

const (
	nadKind  = "NetworkAttachmentDefinition"
	nadGroup = "k8s.cni.cncf.io"

	// YAML aliases can expand without end. These limits apply to nested lists, the objects in one
	// document and the merged fields of one object.
	maxListDepth = 3
	maxObjects   = 1 << 16
	maxFields    = 1 << 16
)

// parser reads one file.
type parser struct {
	set     *Set
	file    string
	offset  int // lines before the current document
	objects int // objects seen in the current document
}

func (p *parser) place(n *yaml.Node) Place {
	return Place{File: p.file, Line: p.offset + max(1, n.Line)}
}

func (p *parser) warnAt(pl Place, field, format string, args ...any) {
	p.set.problem(pl, true, field, format, args...)
}

// parse reads each document separately, so that a malformed one does not affect the others.
func (p *parser) parse(data []byte) {
	data = bytes.TrimPrefix(data, []byte("\xef\xbb\xbf"))
	for len(data) > 0 {
		size := documentSize(data)
		p.objects = 0
		p.document(data[:size])
		p.offset += bytes.Count(data[:size], []byte("\n"))
		data = data[size:]
	}
}

// documentSize returns the length of the first document in data.
func documentSize(data []byte) int {
	for at := 0; ; {
		i := bytes.Index(data[at:], []byte("\n---"))
		if i < 0 {
			return len(data)
		}
		at += i + 1
		if rest := data[at+3:]; len(rest) == 0 || strings.IndexByte(" \t\r\n", rest[0]) >= 0 {
			return at
		}
	}
}

func (p *parser) document(doc []byte) {
	text := bytes.TrimLeft(doc, " \t\r\n")
	if after, ok := bytes.CutPrefix(text, []byte("---")); ok {
		text = bytes.TrimLeft(after, " \t\r\n")
	}
	if bytes.HasPrefix(text, []byte("{")) && p.json(text, bytes.Count(doc[:len(doc)-len(text)], []byte("\n"))) {
		return
	}
	lines := yamlLines(doc)
	var n yaml.Node
	if err := yaml.Unmarshal(doc, &n); err != nil {
		p.syntaxError(err, lines)
		return
	}
	if lines.other {
		lines.renumber(&n)
	}
	if n.Kind == yaml.DocumentNode && len(n.Content) == 1 {
		p.object(n.Content[0], "", 0)
	}
}

// syntaxError reports invalid YAML. The line is available only in the error text, where it is 1-based
// for scanner errors and 0-based for "did not find" errors.
func (p *parser) syntaxError(err error, lines lineMap) {
	text := strings.TrimPrefix(err.Error(), "yaml: ")
	line := 1
	if rest, ok := strings.CutPrefix(text, "line "); ok {
		number, message, _ := strings.Cut(rest, ": ")
		if n, err := strconv.Atoi(number); err == nil {
			line, text = n, message
			if strings.HasPrefix(message, "did not find") {
				line++
			}
		}
	}
	p.warnAt(Place{File: p.file, Line: p.offset + lines.line(line)}, "", "document is not valid YAML and is skipped: %s", cnierr.Bound(text, 256))
}

// json reads a stream of JSON values, which is preceded by the given number of lines in the document.
// It returns false if the text should be parsed as YAML instead.
func (p *parser) json(text []byte, lines int) bool {
	d := newJSONDecoder(text, lines)
	for first := true; ; first = false {
		n, err := d.next()
		if errors.Is(err, io.EOF) {
			return true
		}
		if err != nil {
			if first && filepath.Ext(p.file) != ".json" {
				return false
			}
			p.warnAt(Place{File: p.file, Line: p.offset + d.line()}, "", "document is not valid JSON and is skipped: %s", cnierr.Bound(err.Error(), 256))
			return true
		}
		p.object(n, "", 0)
	}
}

// object adds one object. kind is the default for the items of a typed list such as PodList.
func (p *parser) object(n *yaml.Node, kind string, depth int) {
	n = target(n)
	if isNull(n) {
		return // an empty document
	}
	place := p.place(n)
	if p.objects++; p.objects > maxObjects {
		if p.objects == maxObjects+1 {
			p.warnAt(place, "", "document holds more than %d objects; the others are skipped", maxObjects)
		}
		return
	}
	v := &fieldReader{offset: p.offset}
	if p.set.Inspect != nil {
		v.marks = map[string]Mark{}
	}
	top := v.object(n, "document")
	apiVersion := v.text(top, "", "apiVersion")
	if k := v.text(top, "", "kind"); k != "" {
		kind = k
	}
	if v.err == nil {
		p.dispatch(v, top, kind, objectInfo{apiVersion: apiVersion, place: place, depth: depth})
	}
	if v.err != nil {
		p.warnAt(v.place(place), v.field, "%v; the object is skipped", v.err)
	}
}

// objectInfo is an object's apiVersion and position.
type objectInfo struct {
	apiVersion string
	place      Place
	depth      int // number of enclosing lists
}

// group reports whether the object belongs to an API group. List items may omit apiVersion.
func (o objectInfo) group(want string) bool {
	group, _, _ := strings.Cut(o.apiVersion, "/")
	return group == want || o.apiVersion == "" && o.depth > 0
}

// dispatch reads an object according to its kind.
func (p *parser) dispatch(v *fieldReader, top map[string]*yaml.Node, kind string, o objectInfo) {
	switch {
	case kind == "":
		v.fail("kind", "is missing")
	case kind == "Pod" && o.group("v1"): // the core group's apiVersion has no group name
		p.pod(v, top, o.place)
	case kind == "Pod":
		v.fail("apiVersion", "must be v1 for a Pod, not %s", cnierr.Quote(o.apiVersion))
	case kind == nadKind && o.group(nadGroup):
		p.nad(v, top, o.place)
	case kind == nadKind:
		v.fail("apiVersion", "must be %s/v1 for a %s, not %s", nadGroup, nadKind, cnierr.Quote(o.apiVersion))
	case strings.HasSuffix(kind, "List") && top["items"] != nil:
		p.list(v, top["items"], strings.TrimSuffix(kind, "List"), o.depth)
	default:
		if path := templateOf(kind, o); path != nil {
			p.template(v, top, kind, path, o.place)
		}
	}
}

func (p *parser) list(v *fieldReader, items *yaml.Node, kind string, depth int) {
	items = target(items)
	switch {
	case isNull(items):
		return
	case items.Kind != yaml.SequenceNode:
		v.fail("items", "must be a list")
		return
	case depth >= maxListDepth:
		v.fail("items", "is nested in too many lists")
		return
	}
	for _, item := range items.Content {
		p.object(item, kind, depth+1)
		if p.objects > maxObjects {
			return
		}
	}
}

func (p *parser) pod(v *fieldReader, top map[string]*yaml.Node, place Place) {
	m := v.metadata(top)
	if v.err != nil {
		return
	}
	pod := Pod{Place: place, Pod: plan.Pod{Namespace: m.namespace, Name: m.name, UID: m.uid, Annotations: m.annotations}}
	pod.HostNetwork = hostNetwork(top["spec"])
	if v.marks != nil {
		pod.Marks = v.marks
		pod.Limits, pod.Claims = limits(top["spec"])
	}
	p.set.addPod(pod)
}

func (p *parser) nad(v *fieldReader, top map[string]*yaml.Node, place Place) {
	m := v.metadata(top)
	spec := v.object(top["spec"], "spec")
	config := v.text(spec, "spec.", "config")
	if v.err == nil {
		p.set.addNAD(NAD{
			Place: place, Marks: v.marks, Ref: plan.NADRef{Namespace: m.namespace, Name: m.name},
			NAD: plan.NAD{Found: true, Config: config, ResourceName: m.annotations[plan.ResourceNameAnnotation]},
		})
	}
}

type metadata struct {
	namespace, name, uid string
	annotations          map[string]string
}

func (v *fieldReader) metadata(top map[string]*yaml.Node) metadata {
	m, meta := v.names(top)
	m.annotations = v.annotations(meta)
	return m
}

// names reads an object's identity and also returns the fields of its metadata.
func (v *fieldReader) names(top map[string]*yaml.Node) (metadata, map[string]*yaml.Node) {
	meta := v.object(top["metadata"], "metadata")
	m := metadata{
		namespace: v.text(meta, "metadata.", "namespace"),
		name:      v.text(meta, "metadata.", "name"),
		uid:       v.text(meta, "metadata.", "uid"),
	}
	if m.namespace == "" {
		m.namespace = "default"
	}
	if m.name == "" {
		v.fail("metadata.name", "is missing")
	}
	return m, meta
}

// fieldReader reads an object's fields and keeps the first error.
type fieldReader struct {
	field  string
	err    error
	seen   int             // fields visited
	offset int             // lines before the document
	at     int             // line of the error in the document, or 0
	marks  map[string]Mark // nil unless Set.Inspect is set
}

// place returns the error's position if marks are enabled, and otherwise the object's.
func (v *fieldReader) place(object Place) Place {
	if v.marks != nil && v.at > 0 {
		object.Line = v.offset + v.at
	}
	return object
}

// failAt records an error at node n.
func (v *fieldReader) failAt(n *yaml.Node, field, format string, args ...any) {
	if v.err == nil {
		v.at = n.Line
	}
	v.fail(field, format, args...)
}

func (v *fieldReader) fail(field, format string, args ...any) {
	if v.err == nil {
		v.field, v.err = field, fmt.Errorf(format, args...)
	}
}

// object returns the fields of a mapping. An absent or null node has none.
func (v *fieldReader) object(n *yaml.Node, field string) map[string]*yaml.Node {
	out := map[string]*yaml.Node{}
	v.fields(out, n, field, 0)
	return out
}

// fields adds the fields of n to out, resolving merge keys (<<).
func (v *fieldReader) fields(out map[string]*yaml.Node, n *yaml.Node, field string, depth int) {
	n = target(n)
	if isNull(n) {
		return
	}
	v.seen += 1 + len(n.Content)/2
	switch {
	case n.Kind != yaml.MappingNode:
		v.failAt(n, field, "must be an object")
		return
	case depth > maxListDepth || v.seen > maxFields:
		v.fail(field, "merges too many objects")
		return
	}
	own := make(map[string]bool, len(n.Content)/2)
	var merged []*yaml.Node
	for i := 0; i+1 < len(n.Content); i += 2 {
		key, value := target(n.Content[i]), n.Content[i+1]
		switch {
		case key.Kind != yaml.ScalarNode:
			v.fail(field, "has a key that is not a string")
		case key.Tag == "!!merge":
			merged = append(merged, value)
		case own[key.Value]:
			v.failAt(key, field, "has the key %s twice", cnierr.Quote(key.Value))
		default:
			own[key.Value] = true
			if _, ok := out[key.Value]; !ok {
				out[key.Value] = value
			}
		}
	}
	for _, m := range merged {
		if m = target(m); m.Kind != yaml.SequenceNode {
			v.fields(out, m, field, depth+1)
			continue
		}
		for _, one := range m.Content {
			v.fields(out, one, field, depth+1)
		}
	}
}

// text returns a string field, or "" if it is absent or null.
func (v *fieldReader) text(fields map[string]*yaml.Node, prefix, key string) string {
	n := target(fields[key])
	if isNull(n) {
		return ""
	}
	if n.Kind != yaml.ScalarNode {
		v.failAt(n, prefix+cnierr.Bound(key, 64), "must be a string; quote the JSON or write it as a block scalar (|)")
		return ""
	}
	if v.marks != nil {
		v.marks[prefix+key] = Mark{Line: v.offset + n.Line, Column: n.Column}
	}
	switch tag := n.ShortTag(); tag {
	case "!!str", "!!timestamp": // an unquoted date is a string to Kubernetes
		return n.Value
	default:
		v.failAt(n, prefix+cnierr.Bound(key, 64), "must be a string, not %s %s: quote it", strings.TrimPrefix(tag, "!!"), cnierr.Quote(n.Value))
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
