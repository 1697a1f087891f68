// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package plugin_test

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/weftnet/weft/internal/cause"
)

// weft explain reads the cause from the event's Detail, so it must survive each hop between weft-cni and the agent.
// That event can be lost, so the error that the kubelet reports names the cause too.
func TestEventsOfFailuresHaveTheirCause(t *testing.T) {
	const lan = bridgeOnLAN + `,"ipam":{"type":"weft-ipam","order":"lowest",`
	net1 := cause.Detail{Network: "default/neta", Interface: "net1"}

	s := newSegment(t)
	s.agent.Report(nil)

	for _, c := range []struct {
		config, networks string
		want             cause.Detail
	}{
		{bridgeOnLAN, "absent", cause.Detail{Cause: cause.NetworkMissing}},
		{bridgeOnLAN, "{}", cause.Detail{Cause: cause.InvalidNetworks}},
		{`"type":"absent"`, "neta", cause.Detail{Cause: cause.PluginMissing, Network: net1.Network}},
		{`"type":"macvlan","master":"absent"`, "neta", net1}, // only the plugin's text has the cause
		{lan + `"range":"10.2.0.0/24","probe":true}`, "neta", net1.Or(cause.Detail{Cause: cause.AddressInUse, Address: "10.2.0.1"})},
		{lan + `"range":"10.3.0.0/24"}`, `[{"name":"neta","default-route":["192.0.2.1"]}]`, net1.Or(cause.Detail{Cause: cause.GatewayUnreachable})},
		{lan + `"range":"10.4.0.1-10.4.0.1/24"}`, "neta,neta", cause.Detail{Cause: cause.RangeFull}},
		{
			lan + `"range":"10.5.0.0/24"}`, `[{"name":"neta","ips":["10.5.0.1/24"]},{"name":"neta","ips":["10.5.0.1/24"]}]`,
			cause.Detail{Cause: cause.AddressInUse, Address: "10.5.0.1"},
		},
	} {
		s.agent.Network("neta", `{"cniVersion":"1.0.0","name":"neta",`+c.config+`}`)
		s.agent.Ask(c.networks)
		var printed cniError
		if err := json.Unmarshal([]byte(s.run("ADD").stdout), &printed); err != nil {
			t.Fatalf("%s: got %v, want a CNI error", c.config, err)
		}
		if id := c.want.Cause; id != "" && (!strings.HasSuffix(printed.Msg, id.Tag()) || strings.Count(printed.Msg, id.Tag()) != 1) {
			t.Errorf("%s: got the error %q, want one tag %s at its end", c.config, printed.Msg, id)
		}

		events := s.agent.Warned()
		if len(events) != 1 {
			t.Fatalf("%s: got the events %+v, want one", c.config, events)
		}
		if got := events[0].Detail; got != c.want.Or(cause.Detail{Remedy: got.Remedy}) {
			t.Errorf("%s: got %+v, want %+v", c.config, events[0], c.want)
		}
		s.ok("DEL")
	}
}
