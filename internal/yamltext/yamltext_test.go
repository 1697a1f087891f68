// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package yamltext_test

import (
	"encoding/json"
	"strconv"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"go.yaml.in/yaml/v3"

	"github.com/weftnet/weft/internal/yamltext"
)

func TestMarshal(t *testing.T) {
	type some struct {
		Z json.RawMessage `json:"z"`
		A []string        `json:"a"`
		M map[string]any  `json:"m"`
	}
	text, err := yamltext.Marshal(some{
		Z: json.RawMessage(`{"n": 1.50, "big": 12345678901234567890, "no": null, "yes": true, "emoji": "\ud83d\ude00", "half": "\ud800", "none": {}, "big": 5}`),
		A: []string{"eth0", "52:54:00:12:34:56", "02:00:00:00:00:0a", "on", "1.5", "true", "", "a\x7fb", "two\nlines\n", "fd00::1", "<<"},
	})
	if err != nil {
		t.Fatal(err)
	}

	const want = `z:
  "n": 1.50
  big: 5
  "no": null
  "yes": true
  emoji: "\U0001F600"
  half: �
  none: {}
a:
  - eth0
  - "52:54:00:12:34:56"
  - 02:00:00:00:00:0a
  - "on"
  - "1.5"
  - "true"
  - ""
  - "a\x7Fb"
  - |
    two
    lines
  - fd00::1
  - "<<"
m: null
`
	if d := cmp.Diff(want, string(text)); d != "" {
		t.Errorf("(-want +got):\n%s", d)
	}
}

// TestMerged checks the order of precedence, and that a repeated or cyclic merge is visited once.
func TestMerged(t *testing.T) {
	var doc yaml.Node
	if err := yaml.Unmarshal([]byte(`[&a {a: 1}, &b {b: 1, <<: *a}, &c {c: 1, <<: [*b, *c, {d: 1}, *a, *b]}]`), &doc); err != nil {
		t.Fatal(err)
	}
	var got []string
	for n, depth := range yamltext.Merged(yamltext.Elements(doc.Content[0])[2]) {
		got = append(got, n.Content[0].Value+strconv.Itoa(depth))
	}
	if want := "c0 b1 a2 d1"; strings.Join(got, " ") != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

// Any JSON value survives the round trip.
func FuzzMarshal(f *testing.F) {
	for _, s := range []string{`"a\u007f"`, `{"a": ["\u0085 ", " x", "\ufeff", "a\r\nb", "\t"]}`, `{"on": -1e5, "": {"b": [[]]}}`, `"\n\n a\n"`, `{"a": "b", "a": "c"}`, `["# a", "- b", "? c", "a: b", "'"]`, `"\t\n"`} {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, s string) {
		var value any
		if json.Unmarshal([]byte(s), &value) != nil {
			return
		}
		text, err := yamltext.Marshal(json.RawMessage(s))
		if err != nil {
			t.Fatal(err)
		}
		if strings.ContainsAny(s, "0123456789") {
			return // JSON and YAML decode numbers to different types
		}
		var got any
		if err := yaml.Unmarshal(text, &got); err != nil {
			t.Fatalf("parse what was written: %v: %s", err, text)
		}
		if d := cmp.Diff(value, got); d != "" {
			t.Errorf("%sis read back as (-want +got):\n%s", text, d)
		}
	})
}
