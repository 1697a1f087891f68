// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package manifests

import (
	"bytes"

	"go.yaml.in/yaml/v3"
)

// lineMap converts the YAML parser's line numbers to an editor's. YAML also ends a line at a lone CR,
// NEL, LS or PS.
type lineMap struct {
	feeds []int // 1-based editor line of each YAML line
	other bool  // the numberings differ
}

func yamlLines(doc []byte) lineMap {
	m := lineMap{feeds: []int{1}}
	line := 1
	for i := 0; i < len(doc); i++ {
		switch rest := doc[i:]; {
		case rest[0] == '\n':
			line++
		case rest[0] == '\r' && (len(rest) == 1 || rest[1] != '\n'):
			m.other = true
		case bytes.HasPrefix(rest, []byte("\u0085")):
			m.other, i = true, i+1
		case bytes.HasPrefix(rest, []byte("\u2028")), bytes.HasPrefix(rest, []byte("\u2029")):
			m.other, i = true, i+2
		default:
			continue
		}
		m.feeds = append(m.feeds, line)
	}
	return m
}

// line converts a YAML line, clamped to the document: the parser reports some errors past the last
// line.
func (m lineMap) line(yamlLine int) int {
	return m.feeds[min(max(yamlLine, 1), len(m.feeds))-1]
}

func (m lineMap) renumber(n *yaml.Node) {
	n.Line = m.line(n.Line)
	for _, c := range n.Content {
		m.renumber(c)
	}
}
