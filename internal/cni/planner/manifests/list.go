// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package manifests

import (
	"bytes"
	"iter"

	"go.yaml.in/yaml/v3"

	"github.com/weftnet/weft/internal/yamltext"
)

// A cluster dump is a single List, and its node tree would take many times the memory of its
// text. The functions in this file therefore parse a list's items one at a time.

// splitThreshold is the size above which a YAML list is split into items.
const splitThreshold = 64 << 10

// span is the text of a list item and the number of lines before it in the document.
type span struct {
	text  []byte
	lines int
}

// lazyList reads the top-level object n. If it is a list, items supplies its contents.
func (p *parser) lazyList(n *yaml.Node, items iter.Seq[*yaml.Node]) {
	p.items = items
	p.objects = 0
	p.object(n, "", 0)
	p.items = nil
}

func (p *parser) jsonItems(items []span) iter.Seq[*yaml.Node] {
	return func(yield func(*yaml.Node) bool) {
		for _, item := range items {
			n, err := newJSONDecoder(item.text, item.lines).next(1)
			if err != nil {
				p.warnAt(Place{File: p.file, Line: p.offset + item.lines + 1}, "", "%v; the object is skipped", err)
			} else if !yield(n) {
				return
			}
		}
	}
}

// yamlList reads a block-style list item by item. It returns false if doc is not such a list.
func (p *parser) yamlList(doc []byte) bool {
	header, items := splitList(doc)
	if len(items) == 0 {
		return false
	}
	n, err := decodeYAML(header)
	if err != nil {
		return false
	}

	start := p.offset
	p.lazyList(n, func(yield func(*yaml.Node) bool) {
		for i, item := range items {
			p.offset = start + item.lines
			n, err := decodeYAML(item.text)
			switch {
			case err == nil:
				if !yield(n.Content[0]) {
					return
				}
			case bytes.ContainsRune(item.text, '*'):
				// The item may use an alias, which only a parse of the whole document resolves.
				p.offset = start
				p.yieldFrom(doc, i, yield)
				return
			default:
				p.syntaxError(err, item.text)
			}
		}
	})
	p.offset = start
	return true
}

// yieldFrom parses a whole list and yields its items, starting at index first.
func (p *parser) yieldFrom(doc []byte, first int, yield func(*yaml.Node) bool) {
	n, err := decodeYAML(doc)
	if err != nil {
		p.syntaxError(err, doc)
	}
	for i, item := range yamltext.Elements((&fieldReader{}).object(n, "")["items"]) {
		if i >= first && (p.objects > maxObjects || !yield(item)) {
			return
		}
	}
}

// splitList cuts the top-level "items" sequence out of doc. Each item is itself a sequence of
// one element. header is the rest of the document, with an empty sequence.
func splitList(doc []byte) (header []byte, items []span) {
	inItems := false
	indent := 0
	number := -1
	for rest := doc; len(rest) > 0; {
		line, _, _ := bytes.Cut(rest, []byte("\n"))
		line = rest[:min(len(line)+1, len(rest))] // keeps the capacity, so that an item can grow
		rest = rest[len(line):]
		number++
		depth, blank, dash := classify(line)
		switch {
		case depth == 0 && string(bytes.TrimSpace(line)) == "items:":
			inItems = true
			header = append(header, "items: []\n"...)
		case inItems && dash && (items == nil || depth == indent):
			indent = depth
			items = append(items, span{line, number})
		case inItems && items != nil && (blank || depth > indent):
			last := &items[len(items)-1]
			last.text = last.text[:len(last.text)+len(line)]
		default:
			inItems = inItems && blank
			header = append(header, line...)
		}
	}
	return header, items
}

// classify returns a line's indentation, whether it is empty or a comment, and whether it
// starts a sequence item.
func classify(line []byte) (indent int, blank, dash bool) {
	text := bytes.TrimLeft(line, " ")
	indent = len(line) - len(text)
	text = bytes.TrimRight(text, " \t\r\n")
	return indent, len(text) == 0 || text[0] == '#', string(text) == "-" || bytes.HasPrefix(text, []byte("- "))
}
