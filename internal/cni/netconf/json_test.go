// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package netconf

import (
	"encoding/json"
	"strings"
	"testing"
)

// jsonSeeds returns valid and invalid values of each JSON type.
func jsonSeeds() []string {
	return []string{
		`{}`, `[]`, ` { "a" : [ 1 , "x" ] , "b":{"c":null} } `, `"\u00e9\"\\\/\b\f\n\r\t"`, `-0`, `0.5e+10`, `-12E-3`, `1e9`, `true`, `false`, `null`, `"more than eight plain bytes"`,
		"\"\xff\"", "\"\u2028\"", "[1,2\n]\r\t", `{"":""}`,
		``, ` `, `{`, `[`, `"`, `"\`, `"\u00g0"`, `"\u00`, `"\x"`, "\"\n\"", "\"\x00\"", `01`, `-`, `-x`, `1.`, `.5`, `1e`, `1e+`, `+1`, `tru`, `True`, `nullx`,
		`{"a"}`, `{"a":}`, `{"a":1,}`, `{,}`, `{a:1}`, `{1:1}`, `{"a" 1}`, `[1,]`, `[,1]`, `[1 2]`, `[1}`, `{"a":1]`, `1 2`, `{}{}`, "\ufeff{}", "\v1", `[` + "\xa0]",
	}
}

// nested returns alternating arrays and objects of the given depth.
func nested(depth int) string {
	return strings.Repeat(`[{"":`, depth/2) + strings.Repeat("[", depth%2) + "1" + strings.Repeat("]", depth%2) + strings.Repeat("}]", depth/2)
}

// agrees checks that text is accepted exactly when json.Valid accepts it.
func agrees(t *testing.T, text string) {
	t.Helper()
	b := []byte(text)
	var err error
	switch Kind(b) {
	case "an array":
		_, err = Elements(b)
	case "an object":
		_, err = ParseObject(b)
	default:
		err = CheckJSON(b)
	}
	if valid := json.Valid(b); valid != (err == nil) {
		t.Errorf("%.99q: %v, encoding/json says %t", text, err, valid)
	}
}

// Covers every truncation and single-byte change of the seeds.
func TestAgreesWithEncodingJSON(t *testing.T) {
	for _, seed := range jsonSeeds() {
		agrees(t, seed)
		for i := range seed {
			agrees(t, seed[:i])
			for c := range 256 {
				agrees(t, seed[:i]+string([]byte{byte(c)})+seed[i+1:])
			}
		}
	}
	const maxDepth = 10000 // encoding/json's limit
	agrees(t, nested(maxDepth))
	agrees(t, nested(maxDepth+1))
}
