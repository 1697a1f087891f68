// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package delegate

import (
	"encoding/json"

	"github.com/weftnet/weft/internal/cni/netconf"
)

// withoutHostMACs removes the MAC addresses of host links from a result. It returns invalid input
// unchanged.
func withoutHostMACs(result json.RawMessage) json.RawMessage {
	o, err := netconf.ParseObject(append([]byte(nil), result...))
	if err != nil {
		return result
	}
	var links []map[string]json.RawMessage
	if list, ok := o.Get("interfaces"); !ok || json.Unmarshal(list, &links) != nil {
		return result
	}
	edited := false
	for _, link := range links {
		var sandbox string
		_ = json.Unmarshal(link["sandbox"], &sandbox) // absent for a host link
		if _, ok := link["mac"]; ok && sandbox == "" {
			delete(link, "mac")
			edited = true
		}
	}
	list, err := json.Marshal(links)
	if err != nil || !edited {
		return result
	}
	o.Set("interfaces", list)
	return o.Bytes()
}
