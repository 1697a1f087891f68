// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package selection

import (
	"encoding/json"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/weftnet/weft/internal/cni/cnierr"
	"github.com/weftnet/weft/internal/cni/netconf"
)

// Parse reads the value of an annotation. A blank one has no elements. Faults
// (*fault.Fault, code 7, joined) and warnings have no Object, and as Field the place
// in the annotation: "[2].mac"; the caller knows what the annotation stands on.
func Parse(annotation string) ([]Element, []cnierr.Warning, error) {
	elements, warnings, err := Lenient(annotation)
	if err != nil {
		elements = nil
	}
	return elements, warnings, err
}

// Lenient is Parse for who wants to say all that is wrong, also with what an element
// leads to: it gives the elements beside faults as well, each in its place, without the
// values that are at fault. They must not be acted on.
func Lenient(annotation string) ([]Element, []cnierr.Warning, error) {
	p := parser{index: -1}
	text := strings.TrimSpace(annotation)
	switch {
	case text == "":
	case strings.ContainsAny(text, "[{\""):
		p.array(text)
	default:
		p.list(text)
	}
	return p.elements, p.warnings, errors.Join(p.faults...)
}

type parser struct {
	elements []Element
	warnings []cnierr.Warning
	faults   []error
	index    int // of the element in work, -1 = none is

	// of the JSON form
	keys   []key
	names  []string          // theirs
	values []json.RawMessage // theirs in the element in work
	inner  netconf.Object    // in work inside it
}

// fault is one of a field of the element in work, ".mac", or with "" of all of it.
func (p *parser) fault(field, format string, args ...any) {
	p.faults = append(p.faults, cnierr.New(cnierr.Config, "", p.place()+field, format, args...))
}

func (p *parser) warn(field, format string, args ...any) {
	p.warnings = append(p.warnings, cnierr.Warning{Field: p.place() + field, Text: fmt.Sprintf(format, args...)})
}

func (p *parser) place() string {
	if p.index < 0 {
		return ""
	}
	return "[" + strconv.Itoa(p.index) + "]"
}

// list reads the short form. One comma at the end is allowed, since templates write it.
func (p *parser) list(text string) {
	if text == "null" {
		p.warn("", "null is read as the name of a NetworkAttachmentDefinition")
	}
	items := strings.Split(text, ",")
	if n := len(items); n > 1 && strings.TrimSpace(items[n-1]) == "" {
		items = items[:n-1]
	}
	if p.tooMany(len(items)) {
		return
	}
	for i, item := range items {
		p.index = i
		p.item(strings.TrimSpace(item))
	}
}

// tooMany tells one fault in place of one for each of a million elements.
func (p *parser) tooMany(n int) bool {
	if n > MaxElements {
		p.fault("", "names %d networks, at most %d are allowed", n, MaxElements)
	}
	return n > MaxElements
}

// item reads [namespace/]name[@interface].
func (p *parser) item(item string) {
	if item == "" {
		p.broken("is empty, a network's name is needed")
		return
	}
	network, iface, _ := strings.Cut(item, "@")
	if strings.Contains(iface, "@") {
		p.broken("%s holds more than one '@'", cnierr.Quote(item))
		return
	}
	e := Element{Index: p.index, Name: strings.TrimSpace(network), Interface: strings.TrimSpace(iface)}
	if ns, name, ok := strings.Cut(network, "/"); ok {
		if strings.Contains(name, "/") {
			p.broken("%s holds more than one '/'", cnierr.Quote(item))
			return
		}
		e.Namespace, e.Name = strings.TrimSpace(ns), strings.TrimSpace(name)
	}
	p.checkNames(&e, "", "", "")
	p.elements = append(p.elements, e)
}

// broken is a fault of an element that leaves nothing of it but its place.
func (p *parser) broken(format string, args ...any) {
	p.fault("", format, args...)
	p.elements = append(p.elements, Element{Index: p.index, Broken: true})
}

// checkNames checks the three names of an element, which go by the same rules in both
// forms. They stand in these fields of it.
func (p *parser) checkNames(e *Element, namespace, name, iface string) {
	if e.Namespace != "" {
		if err := Namespace(e.Namespace); err != nil {
			e.Broken = true
			p.fault(namespace, "namespace %s %w", cnierr.Quote(e.Namespace), err)
		}
	}
	if err := ObjectName(e.Name); err != nil {
		e.Broken = true
		p.fault(name, "name %s %w", cnierr.Quote(e.Name), err)
	}
	if e.Interface != "" {
		if err := InterfaceName(e.Interface); err != nil {
			p.fault(iface, "interface name %s %w", cnierr.Quote(e.Interface), err)
			e.Interface = ""
		}
	}
}

// array reads the JSON form.
func (p *parser) array(text string) {
	elements, err := netconf.Elements([]byte(text))
	if err != nil {
		p.fault("", "%w", err)
		return
	}
	if p.tooMany(len(elements)) {
		return
	}
	p.keys = p.table()
	p.names, p.values = make([]string, len(p.keys)), make([]json.RawMessage, len(p.keys))
	for i, k := range p.keys {
		p.names[i] = k.name
	}
	p.elements = make([]Element, 0, len(elements))
	var o netconf.Object
	for i, raw := range elements {
		p.index = i
		if err := o.Reset(raw); err != nil {
			p.broken("%w", err)
			continue
		}
		p.object(&o)
	}
}
