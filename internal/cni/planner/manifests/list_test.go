// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package manifests

import (
	"encoding/binary"
	"fmt"
	"strings"
	"testing"
	"unicode/utf16"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// Splitting a large list loses no item and keeps the line numbers.
func TestLargeLists(t *testing.T) {
	const count = 100
	padding := strings.Repeat("x", splitThreshold/count)

	for name, c := range map[string]struct {
		head, item, tail string
		warnings         int
	}{
		"kubectl":            {"apiVersion: v1\nitems:\n", "- apiVersion: v1\n  kind: Pod\n  metadata: {name: p%d}\n  spec:\n    args:\n    - %s\n", "kind: List\nmetadata:\n  a: b\n", 0},
		"indented with CRLF": {"---\r\nkind: PodList\r\nitems:\r\n", "  - metadata: {name: p%d}\r\n\r\n# %s\r\n", "", 0},
		"shared anchor":      {"kind: PodList\nitems:\n- {kind: Service, spec: &s {}}\n", "- metadata: {name: p%d}\n  spec: *s # %s\n", "", 0},
		"truncated":          {"kind: PodList\nitems:\n", "- metadata: {name: p%d} # %s\n", "- metadata: {na", 1},
		"JSON":               {"{\"items\": [\n", "{\"metadata\": {\"name\": \"p%d\"},\n\"x\": \"%s\"},\n", `null], "kind": "PodList"}`, 0},
	} {
		t.Run(name, func(t *testing.T) {
			text := []byte(c.head)
			for i := range count {
				text = fmt.Appendf(text, c.item, i, padding)
			}
			s := &Set{}

			s.Add("f", append(text, c.tail...))
			if len(s.Pods) != count || len(s.Warnings) != c.warnings {
				t.Fatalf("%d pods, warnings %v", len(s.Pods), s.Warnings)
			}
			for i, p := range s.Pods {
				if line := 1 + strings.Count(c.head, "\n") + i*strings.Count(c.item, "\n"); p.Name != fmt.Sprint("p", i) || p.Place.Line != line {
					t.Fatalf("pod %d is %s at %s, want line %d", i, p.Name, p.Place, line)
				}
			}
		})
	}
}

func TestUTF16AndGenerateName(t *testing.T) {
	const doc = "---\r\napiVersion: v1\r\nkind: Pod\r\nmetadata: {generateName: web-, annotations: {a: \U0001F600}}\r\n"
	for _, order := range []binary.ByteOrder{binary.LittleEndian, binary.BigEndian} {
		data, err := binary.Append(nil, order, utf16.Encode([]rune("\ufeff"+doc+doc)))
		s := &Set{}
		s.Add("f", data)
		require.NoError(t, err, order)
		require.Len(t, s.Pods, 2, order)
		assert.Equal(t, "web-00002", s.Pods[1].Name, order)
		assert.Equal(t, 6, s.Pods[1].Place.Line, order)
		assert.Equal(t, "\U0001F600", s.Pods[1].Annotations["a"], order)
	}
}

func TestCRLineEndingsDoNotHideDocuments(t *testing.T) {
	s := &Set{}
	s.Add("f", []byte("kind: Service\r---\rkind: Pod\r"))
	if len(s.Warnings) != 1 || !strings.Contains(s.Warnings[0].Text, "line endings") {
		t.Errorf("warnings %v, want one about line endings", s.Warnings)
	}
}
