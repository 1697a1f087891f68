// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package v2alpha1_test

import (
	"encoding/json"
	"errors"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/google/go-cmp/cmp"

	"github.com/weftnet/weft/api/v2alpha1"
)

func TestParseParameters(t *testing.T) {
	for _, c := range []struct {
		raw  string
		want v2alpha1.DeviceConfig
	}{
		{`{}`, v2alpha1.DeviceConfig{}},
		{`{"vlan":1001,"podIfName":"sriov0"}`, v2alpha1.DeviceConfig{VLAN: 1001, PodIfName: "sriov0"}},
		{`{"vlan":0}`, v2alpha1.DeviceConfig{}},
		{`{"vlan":1}`, v2alpha1.DeviceConfig{VLAN: 1}},
		{`{"vlan":4094}`, v2alpha1.DeviceConfig{VLAN: 4094}},
		{`{"podIfName":""}`, v2alpha1.DeviceConfig{}},
		{`{"podIfName":"A.b_c-9"}`, v2alpha1.DeviceConfig{PodIfName: "A.b_c-9"}},
		{`{"podIfName":"fifteen-letters"}`, v2alpha1.DeviceConfig{PodIfName: "fifteen-letters"}},
		{`{"podIfName":"...","vlan":3}`, v2alpha1.DeviceConfig{PodIfName: "...", VLAN: 3}},
		{`{"podIfName":"\u0061"}`, v2alpha1.DeviceConfig{PodIfName: "a"}},
		{`{"podIfName":"eth00"}`, v2alpha1.DeviceConfig{PodIfName: "eth00"}},
		{` { "apiVersion" : "cilium.io/v2alpha1", "kind" : "DeviceConfig", "vlan" : 5 } ` + "\n", v2alpha1.DeviceConfig{VLAN: 5}},
	} {
		got, err := v2alpha1.ParseParameters([]byte(c.raw))
		if err != nil {
			t.Errorf("parse %s: %v", c.raw, err)
		}
		if d := cmp.Diff(c.want, got); d != "" {
			t.Errorf("%s (-want +got):\n%s", c.raw, d)
		}
		if err := got.Validate(); err != nil {
			t.Errorf("%s: Validate rejects the parsed value: %v", c.raw, err)
		}
	}
}

// Each error names its key and value, and no partial result is returned.
func TestParseParametersRefuses(t *testing.T) {
	for _, c := range []struct {
		raw  string
		want []string // one per error
	}{
		{``, []string{"parameters: must not be empty"}},
		{` `, []string{"parameters: must not be empty"}},
		{`null`, []string{"parameters: must be a JSON object"}},
		{`[]`, []string{"parameters: must be a JSON object"}},
		{`"vlan"`, []string{"parameters: must be a JSON object"}},
		{`{`, []string{"parameters: invalid JSON: unexpected end of JSON input"}},
		{`{"vlan"`, []string{"parameters: invalid JSON: "}},
		{`{"vlan":}`, []string{"parameters: invalid JSON: "}},
		{`{vlan: 5}`, []string{"parameters: invalid JSON: "}},
		{`{"vlan":5}{}`, []string{"parameters: unexpected data after the JSON object"}},
		{`{"vlan":5}x`, []string{"parameters: unexpected data after the JSON object"}},
		{`{"vlann":5}`, []string{"vlann: unknown parameter"}},
		{`{"VLAN":5}`, []string{"VLAN: unknown parameter; the correct spelling is vlan"}},
		{`{"podifname":"a"}`, []string{"podifname: unknown parameter; the correct spelling is podIfName"}},
		{`{"vlan":5,"vlan":5}`, []string{"vlan: duplicate key"}},
		{`{"vlan":5,"vl\u0061n":6}`, []string{"vlan: duplicate key"}},
		{`{"vlan":-1}`, []string{"vlan: -1 is out of range"}},
		{`{"vlan":4095}`, []string{"vlan: 4095 is out of range"}},
		{`{"vlan":70000}`, []string{"vlan: 70000 is out of range"}},
		{`{"vlan":99999999999999999999}`, []string{"vlan: 99999999999999999999 is out of range"}},
		{`{"vlan":"5"}`, []string{`vlan: "5" must be an integer`}},
		{`{"vlan":5.0}`, []string{"vlan: 5.0 must be an integer"}},
		{`{"vlan":5e1}`, []string{"vlan: 5e1 must be an integer"}},
		{`{"vlan":null}`, []string{"vlan: null must be an integer"}},
		{`{"podIfName":null}`, []string{"podIfName: null must be a string"}},
		{`{"podIfName":7}`, []string{"podIfName: 7 must be a string"}},
		{`{"podIfName":"."}`, []string{`podIfName: "." is not a valid`}},
		{`{"podIfName":".."}`, []string{`podIfName: ".." is not a valid`}},
		{`{"podIfName":"a/b"}`, []string{`podIfName: "a/b" must contain only letters`}},
		{`{"podIfName":"lo"}`, []string{`podIfName: "lo" already exists in every pod`}},
		{`{"podIfName":"eth0"}`, []string{`podIfName: "eth0" already exists in every pod`}},
		{`{"podIfName":"cilium_x"}`, []string{`podIfName: "cilium_x" must not start with the reserved prefix cilium_`}},
		{`{"podIfName":"sixteen-letters1"}`, []string{`podIfName: "sixteen-letters1" is 16 bytes`}},
		{`{"podIfName":"eth 0"}`, []string{`podIfName: "eth 0" must contain only letters`}},
		{`{"podIfName":"é"}`, []string{`podIfName: "é" must contain only letters`}},
		{"{\"podIfName\":\"\xff\"}", []string{`podIfName: "` + "\uFFFD" + `" must contain only letters`}},
		{`{"apiVersion":"gpu.example.com/v1","kind":"Gpu"}`, []string{
			`apiVersion: "gpu.example.com/v1" is not supported; use "cilium.io/v2alpha1"`, `kind: "Gpu" is not supported; use "DeviceConfig"`,
		}},
		{`{"kind":1,"vlan":4095,"ipPool":"a","podIfName":"lo"}`, []string{
			"kind: 1 must be a string", "vlan: 4095 is out of range", "ipPool: not supported; use ipamNetwork", `podIfName: "lo" already`,
		}},
	} {
		got, err := v2alpha1.ParseParameters([]byte(c.raw))
		errs := split(err)

		if len(errs) != len(c.want) {
			t.Errorf("%s: %d errors, want %d: %v", c.raw, len(errs), len(c.want), err)
			continue
		}
		for i, want := range c.want {
			if _, ok := errors.AsType[*v2alpha1.ParameterError](errs[i]); !ok {
				t.Errorf("%s: got %T, want a ParameterError", c.raw, errs[i])
			}
			if !strings.HasPrefix(errs[i].Error(), want) {
				t.Errorf("%s\n got %v\nwant %s…", c.raw, errs[i], want)
			}
		}
		if got != (v2alpha1.DeviceConfig{}) {
			t.Errorf("%s: refused, and gives %+v", c.raw, got)
		}
	}
}

// split flattens a joined error.
func split(err error) []error {
	if many, ok := err.(interface{ Unwrap() []error }); ok {
		var all []error
		for _, one := range many.Unwrap() {
			all = append(all, split(one)...)
		}
		return all
	}
	if err == nil {
		return nil
	}
	return []error{err}
}

// The last value of each key wins.
func TestMerge(t *testing.T) {
	for _, c := range []struct {
		entries []string
		want    v2alpha1.DeviceConfig
	}{
		{nil, v2alpha1.DeviceConfig{}},
		{[]string{`{"vlan":10,"podIfName":"a0"}`, `{"podIfName":"b0"}`}, v2alpha1.DeviceConfig{VLAN: 10, PodIfName: "b0"}},
		{[]string{`{"vlan":10,"podIfName":"a0"}`, `{}`}, v2alpha1.DeviceConfig{VLAN: 10, PodIfName: "a0"}},
		{[]string{`{"vlan":10}`, `{"vlan":0}`}, v2alpha1.DeviceConfig{}},
		{[]string{`{"podIfName":"a0"}`, `{"podIfName":"","vlan":7}`}, v2alpha1.DeviceConfig{VLAN: 7}},
		{[]string{`{"vlan":1}`, `{"vlan":2}`, `{"vlan":3}`}, v2alpha1.DeviceConfig{VLAN: 3}},
	} {
		got, err := v2alpha1.Merge(raws(c.entries))
		if err != nil {
			t.Errorf("merge %s: %v", c.entries, err)
		}
		if d := cmp.Diff(c.want, got); d != "" {
			t.Errorf("%s (-want +got):\n%s", c.entries, d)
		}
	}
}

func TestMergeNamesEveryEntry(t *testing.T) {
	got, err := v2alpha1.Merge(raws([]string{`{"vlan":-1,"x":1}`, `{"vlan":5}`, `[]`}))
	want := "entry 0: vlan: -1 is out of range; use 1 to 4094, or 0 to leave the VLAN unchanged; x: unknown parameter\n" +
		"entry 2: parameters: must be a JSON object"
	if err == nil || err.Error() != want || got != (v2alpha1.DeviceConfig{}) {
		t.Errorf("got %+v and\n%v\nwant\n%s", got, err, want)
	}
	if entry, ok := errors.AsType[*v2alpha1.EntryError](err); !ok || entry.Entry != 0 {
		t.Errorf("the first is %+v", entry)
	}
}

func raws(texts []string) [][]byte {
	var all [][]byte
	for _, text := range texts {
		all = append(all, []byte(text))
	}
	return all
}

func TestParseStored(t *testing.T) {
	for _, c := range []struct {
		raw  string
		want v2alpha1.DeviceConfig
		ok   bool
	}{
		{``, v2alpha1.DeviceConfig{}, true},
		{`null`, v2alpha1.DeviceConfig{}, true},
		{`{}`, v2alpha1.DeviceConfig{}, true},
		{`{"podIfName":"sriov0","vlan":1001,"ip-pool":"a","ipv4Addr":"10.0.0.1/24","routes":["of another type"]}`, v2alpha1.DeviceConfig{PodIfName: "sriov0", VLAN: 1001}, true},
		{`{"PodIfName":"sriov0","Vlan":7}`, v2alpha1.DeviceConfig{PodIfName: "sriov0", VLAN: 7}, true},
		{`{"vlan":-1,"podIfName":".."}`, v2alpha1.DeviceConfig{VLAN: -1, PodIfName: ".."}, true},
		{`{"vlan":"x"}`, v2alpha1.DeviceConfig{}, false},
		{`{"podIfName":"a","vlan":99999999999}`, v2alpha1.DeviceConfig{}, false},
		{`[]`, v2alpha1.DeviceConfig{}, false},
		{`{`, v2alpha1.DeviceConfig{}, false},
	} {
		got, err := v2alpha1.ParseStored([]byte(c.raw))
		if (err == nil) != c.ok || got != c.want {
			t.Errorf("ParseStored(%s) = %+v, %v; want %+v and success %t", c.raw, got, err, c.want, c.ok)
		}
	}
}

// The stored Config uses the parameter names and omits unset fields.
func TestDeviceConfigJSON(t *testing.T) {
	for want, c := range map[string]v2alpha1.DeviceConfig{
		`{}`:                                 {},
		`{"podIfName":"sriov0","vlan":1001}`: {PodIfName: "sriov0", VLAN: 1001},
	} {
		got, err := json.Marshal(c)
		if err != nil || string(got) != want {
			t.Errorf("%+v is %s, %v; want %s", c, got, err, want)
		}
	}
}

// Accepted input is valid, round-trips, and is read identically by both parsers.
func FuzzParseParameters(f *testing.F) {
	for _, s := range []string{
		linkSettings, `{"vlan":1001,"podIfName":"sriov0"}`, `{"apiVersion":"cilium.io/v2alpha1","kind":"DeviceConfig"}`, `{"vlan":4095}`,
		`{"vlan":-0}`, `{"vlan":01}`, `{"podIfName":"\ud800"}`, `{"vlan":1,"vlan":2}`, `{"a":{"b":[1,2,{"c":null}]}}`, "{\"\xff\":1}", `{} {}`, `null`,
	} {
		f.Add([]byte(s), []byte(`{"vlan":3}`))
	}
	f.Fuzz(func(t *testing.T, a, b []byte) {
		c, err := v2alpha1.ParseParameters(a)
		if err != nil {
			if !utf8.ValidString(err.Error()) || len(err.Error()) > 512*(len(a)+1) {
				t.Errorf("unprintable error: %q", err)
			}
			return
		}
		if err := c.Validate(); err != nil {
			t.Errorf("%q is accepted: %v", a, err)
		}
		if stored, err := v2alpha1.ParseStored(a); err != nil || !cmp.Equal(stored, c) {
			t.Errorf("%q is %+v, and stored %+v, %v", a, c, stored, err)
		}
		text, err := json.Marshal(c)
		if err != nil {
			t.Fatal(err)
		}
		if again, err := v2alpha1.ParseParameters(text); err != nil || !cmp.Equal(again, c) {
			t.Errorf("%q becomes %s becomes %+v, %v", a, text, again, err)
		}
		merged, err := v2alpha1.Merge([][]byte{a, b})
		over, errAlone := v2alpha1.ParseParameters(b)
		if (err == nil) != (errAlone == nil) {
			t.Errorf("merge with %q: got the error %v, want one exactly if it fails alone: %v", b, err, errAlone)
		}
		if err != nil {
			return
		}

		if over.VLAN != 0 && merged.VLAN != over.VLAN {
			t.Errorf("merge with %q has the VLAN %d, want %d", b, merged.VLAN, over.VLAN)
		}
		if over.PodIfName != "" && merged.PodIfName != over.PodIfName {
			t.Errorf("merge with %q has the name %q, want %q", b, merged.PodIfName, over.PodIfName)
		}
	})
}

func FuzzParseStored(f *testing.F) {
	for _, s := range []string{``, `null`, `{"podIfName":"a","vlan":1,"ip-pool":"x"}`, `{"Vlan":7}`, `{"vlan":-1}`, `[`} {
		f.Add([]byte(s))
	}
	f.Fuzz(func(t *testing.T, raw []byte) {
		if c, err := v2alpha1.ParseStored(raw); err != nil && c != (v2alpha1.DeviceConfig{}) {
			t.Errorf("ParseStored(%q) = %+v, %v; want an empty configuration with an error", raw, c, err)
		}
	})
}

func TestParseParametersLimitsErrors(t *testing.T) {
	raw := `{"podIfName":"a"` + strings.Repeat(`,"x":1`, 1000) + `}`
	_, err := v2alpha1.ParseParameters([]byte(raw))
	errs := split(err)
	if len(errs) != v2alpha1.MaxFaults+1 || !strings.Contains(errs[v2alpha1.MaxFaults].Error(), "further errors") {
		t.Errorf("got %d errors: %v", len(errs), err)
	}
}
