// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package delegate

import (
	"encoding/json"

	"github.com/weftnet/weft/internal/cni/netconf"
)

// mistakes tells whether CHECK of a standard plugin takes another MAC of its bridge for a fault of the
// pod: bridge does (seen with 1.10.0), and a bridge has another one as soon as a port with a lower one
// comes. CRI-O asks for a CHECK after each ADD, which a pod with one bridge twice failed half the time.
func mistakes(pluginType string) bool { return pluginType == "bridge" }

// withoutHostMACs is a result that has no MACs of links outside the pod. What is no result stays
// as it is.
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
		_ = json.Unmarshal(link["sandbox"], &sandbox) // absent: the host's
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
