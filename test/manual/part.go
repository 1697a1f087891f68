// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package manual

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// A Part is a page, or some of its sections.
type Part struct {
	Name     string
	Text     string
	Blocks   []Block
	Headings []Heading
}

// A Block is a code block. The language sh stands for the reader's machine, and bash for each node.
type Block struct {
	Language string // empty for an indented block
	Text     string // without fences or indentation; it ends with a newline
}

// A Heading is the title of a section of any level.
type Heading struct {
	Title      string
	start, end int // of its line in the Part's text
}

var (
	// element matches a fenced block, an indented block or a heading. One pattern for all three keeps a block's
	// comments and indented lines from counting as elements of their own.
	element = regexp.MustCompile("(?m)^```(\\w*)\n((?s:.*?))^```$|(^    .*\n(?:\n*    .*\n)*)|^#+ (.+)\n")
	indent  = regexp.MustCompile(`(?m)^    `)
	// command continues after a backslash, && or a pipe at the end of a line.
	command = regexp.MustCompile(`(?:.*(?:\\|&&|\|)\n)*.+`)
)

// Parse reads Markdown.
func Parse(name, text string) Part {
	p := Part{Name: name, Text: text}
	for _, m := range element.FindAllStringSubmatchIndex(text, -1) {
		group := func(i int) string { return text[m[2*i]:m[2*i+1]] }
		switch text[m[0]] {
		case '`':
			p.Blocks = append(p.Blocks, Block{Language: group(1), Text: group(2)})
		case ' ':
			p.Blocks = append(p.Blocks, Block{Text: indent.ReplaceAllString(group(3), "")})
		default:
			p.Headings = append(p.Headings, Heading{Title: group(4), start: m[0], end: m[1]})
		}
	}
	return p
}

// Replace returns the part with a reader's edits, which are pairs of old and new text.
func (p Part) Replace(edits ...string) Part {
	return Parse(p.Name, strings.NewReplacer(edits...).Replace(p.Text))
}

// Commands returns the Commands of all blocks.
func (p Part) Commands() (all []string) {
	for _, block := range p.Blocks {
		all = append(all, block.Commands()...)
	}
	return all
}

// Commands splits a block into whole command lines, without a prompt. It does not tell commands from output.
func (b Block) Commands() (all []string) {
	for _, line := range command.FindAllString(b.Text, -1) {
		all = append(all, strings.TrimPrefix(strings.TrimSpace(line), "$ "))
	}
	return all
}

// between returns the text from one heading up to another, or up to the next one if to is empty.
func (p Part) between(from, to string) (Part, error) {
	titled := func(title string) func(Heading) bool { return func(h Heading) bool { return h.Title == title } }
	first := slices.IndexFunc(p.Headings, titled(from))
	if first < 0 {
		return Part{}, fmt.Errorf("%s has no heading %q", p.Name, from)
	}
	later := p.Headings[first+1:]
	if slices.ContainsFunc(later, titled(from)) {
		return Part{}, fmt.Errorf("%s has the heading %q twice", p.Name, from)
	}
	end := len(p.Text)
	switch last := slices.IndexFunc(later, titled(to)); {
	case last >= 0:
		end = later[last].start
	case to != "":
		return Part{}, fmt.Errorf("%s has no heading %q after %q", p.Name, to, from)
	case len(later) > 0:
		end = later[0].start
	}
	part := Parse(fmt.Sprintf("the section %q of %s", from, p.Name), p.Text[p.Headings[first].end:end])
	if strings.TrimSpace(part.Text) == "" {
		return Part{}, fmt.Errorf("%s is empty", part.Name)
	}
	return part, nil
}
