// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package delegate

import "testing"

func TestWithoutHostMACs(t *testing.T) {
	for in, want := range map[string]string{
		`{"cniVersion":"1.0.0","interfaces":[{"name":"br0","mac":"02:00:00:00:00:01"},{"name":"net1","mac":"02:00:00:00:00:02","sandbox":"/ns"}],"own":1.50}`: `{"cniVersion":"1.0.0","interfaces":[{"name":"br0"},{"mac":"02:00:00:00:00:02","name":"net1","sandbox":"/ns"}],"own":1.50}`,
		`{ "interfaces": [ {"name":"net1","mac":"x","sandbox":"/ns"} ] }`:                                                                                     `{ "interfaces": [ {"name":"net1","mac":"x","sandbox":"/ns"} ] }`,
		`{"interfaces":[null,5]}`: `{"interfaces":[null,5]}`,
		`{"interfaces":[null]}`:   `{"interfaces":[null]}`,
		`[`:                       `[`,
		``:                        ``,
	} {
		if got := string(withoutHostMACs([]byte(in))); got != want {
			t.Errorf("%s\ngave %s\nwant %s", in, got, want)
		}
	}
}
