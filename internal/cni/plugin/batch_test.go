// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package plugin

import (
	"encoding/json"
	"fmt"
	"net/netip"
	"slices"
	"strconv"
	"testing"

	"github.com/weftnet/weft/internal/cni/netconf"
	"github.com/weftnet/weft/internal/cni/plan"
	"github.com/weftnet/weft/internal/ipam"
)

func TestBatches(t *testing.T) {
	const (
		plain  = `{"type":"macvlan"}`
		routed = `{"type":"macvlan","ipam":{"type":"host-local","subnet":"10.1.0.0/24","routes":[{"dst":"0.0.0.0/0"}]}}`

		together, after, alone = "[[0] [1 2 3]]", "[[0] [1] [2 3]]", "[[0] [1] [2] [3]]"
	)
	types := []string{"macvlan", "bridge", "sbr", "trusted-ipam"}
	attachments := func(confs ...string) (all []plan.Attachment) {
		for i, conf := range confs {
			n, err := netconf.ParseNetwork([]byte(conf), "test")
			if err != nil {
				t.Fatal(err)
			}
			n.Name = strconv.Itoa(i)
			all = append(all, plan.Attachment{Conf: n})
		}
		return all
	}
	for name, c := range map[string]struct {
		conf, want string
		edit       func(*plan.Attachment)
	}{
		"no addresses":      {conf: plain, want: together},
		"another subnet":    {conf: `{"type":"bridge","ipam":{"type":"host-local","subnet":"10.1.0.0/16"}}`, want: together},
		"listed IPAM":       {conf: `{"type":"macvlan","ipam":{"type":"trusted-ipam"}}`, want: together},
		"same subnet":       {conf: `{"type":"macvlan","ipam":{"type":"whereabouts","range":"10.1.0.5-10.1.0.9/24"}}`, want: after},
		"same route":        {conf: `{"type":"macvlan","n":1e999,"ipam":{"type":"static","routes":[{"dst":"0.0.0.0\/0"}]}}`, want: after},
		"default gateway":   {conf: `{"type":"bridge","isDefaultGateway":true}`, want: after},
		"unlisted plugin":   {conf: `{"plugins":[{"type":"macvlan"},{"type":"tuning"}]}`, want: alone},
		"listed sbr":        {conf: `{"plugins":[{"type":"macvlan"},{"type":"sbr"}]}`, want: alone},
		"unknown routes":    {conf: `{"type":"macvlan","ipam":{"type":"dhcp"}}`, want: alone},
		"master in the pod": {conf: `{"type":"macvlan","master":"net1","linkInContainer":true}`, want: alone},
		"auxiliary chain":   {plain, alone, func(a *plan.Attachment) { a.Auxiliary = true }},
		"same name":         {plain, after, func(a *plan.Attachment) { a.Conf.Name = "1" }},
		"CNI_ARGS":          {plain, after, func(a *plan.Attachment) { a.Args = "A=b;IP=10.1.0.7/24,fd00::7/64" }},
		"requested address": {plain, after, func(a *plan.Attachment) {
			a.RuntimeConfig = map[string]json.RawMessage{"ips": []byte(`["10.1.0.7/24"]`)}
		}},
		"leased address": {plain, after, func(a *plan.Attachment) {
			a.IPAM = &ipam.Request{Ranges: []ipam.Range{{Subnet: netip.MustParsePrefix("10.1.0.0/24")}}}
		}},
	} {
		all := attachments(plain, routed, c.conf, plain)
		if c.edit != nil {
			c.edit(&all[2])
		}
		if got := fmt.Sprint(batches(all, types)); got != c.want {
			t.Errorf("%s: got %s, want %s", name, got, c.want)
		}
		if got := fmt.Sprint(batches(all, nil)); got != alone {
			t.Errorf("%s, without concurrentPlugins: got %s", name, got)
		}
	}
	if got := batches(attachments(slices.Repeat([]string{plain}, maxBatch+2)...), types); len(got) != 3 || len(got[1]) != maxBatch {
		t.Errorf("many networks: got %v", got)
	}
}
