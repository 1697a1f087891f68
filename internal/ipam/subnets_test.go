// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package ipam

import (
	"fmt"
	"testing"
)

func TestReadAddressing(t *testing.T) {
	const hostLocal = `{"ipam":{"type":"host-local","ranges":[[{"subnet":"10.1.0.0/24"},{"subnet":"10.2.0.0/24"}]]}}`
	const static = `{"ipam":{"type":"whereabouts","ipRanges":[{"range":"10.0.0.5-10.0.0.9/24"}],"addresses":[{"address":"10.9.0.1/16"}]}}`
	for config, want := range map[string]string{
		hostLocal: "{[10.1.0.0/24 10.2.0.0/24] host-local []}",
		`{"ipam":{"type":"weft-ipam",` + zones + `}}`: "{[10.1.0.0/24 10.2.0.0/24 10.2.0.199/24 fd00::/126] weft-ipam []}",
		static: "{[10.0.0.9/24 10.9.0.1/16] whereabouts [10.9.0.1]}",
		`{"ipam":{"type":"weft-ipam","subnet":"10.0.0.5/24","sticky":"yes","exlude":[]}}`: "{[10.0.0.5/24] weft-ipam []}",
		`{"plugins":[` + hostLocal + `,{"type":"tuning"}]}`:                               "{[10.1.0.0/24 10.2.0.0/24] host-local []}",
		`{"plugins":[` + hostLocal + `,{"ipam":{"type":"weft-ipam",` + lan + `}}]}`:       "{[10.1.0.0/24 10.2.0.0/24 10.0.0.0/24]  []}",
		`{"plugins":[` + hostLocal + `,{"ipam":{"type":"dhcp"}}]}`:                        "{[]  []}",
		"": "{[]  []}",
	} {
		if got := fmt.Sprint(ReadAddressing([]byte(config))); got != want {
			t.Errorf("%s:\ngot  %s\nwant %s", config, got, want)
		}
	}
}
