// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package conformance_test

import (
	"strings"
	"testing"

	"github.com/weftnet/weft/internal/cni/cnierr"
	. "github.com/weftnet/weft/test/conformance"
)

func setStrict(r *Rig) { r.Set(`{"strict":true}`) }

// routeCases use a real namespace whose interfaces match the delegates' results.
func routeCases() []testCase {
	const (
		eth4, eth6 = "default via 10.1.0.1 dev eth0 metric 0", "default via fd01::1 dev eth0 metric 1024"
		net4, net6 = "default via 10.2.0.1 dev net1 metric 0", "default via fd02::1 dev net1 metric 1024"
		own        = "default via 10.2.0.1 dev net1 metric 100"
	)
	conf := `"delegates":[{"cniVersion":"1.0.0","name":"defnet","type":"pa",` + result("eth0",
		`"ips":[{"address":"10.1.0.2/24","gateway":"10.1.0.1","interface":0},{"address":"fd01::2/64","gateway":"fd01::1","interface":0}],`+
			`"routes":[{"dst":"0.0.0.0/0"},{"dst":"::/0"}]`) + `}]`
	nads := map[string]string{"default/neta": `{"cniVersion":"1.0.0","type":"pb",` + result("net1",
		`"ips":[{"address":"10.2.0.2/24","interface":0},{"address":"fd02::2/64","interface":0}]`) + `}`}
	route := func(number, variant, list string, s step) testCase {
		return testCase{
			number: number, variant: variant, routes: true, conf: conf, nads: nads,
			networks: new(`[{"name":"neta","default-route":` + list + `}]`), steps: []step{s},
		}
	}
	both := []string{ok1, "pb ADD net1"}

	b38 := route("B38", "", `["192.0.2.1"]`, step{
		verb: "ADD", code: cnierr.Routes, words: []string{"default/neta", "default-route 192.0.2.1"}, event: "FailedAddInterface",
		calls: []string{ok1, "pb ADD net1", "pb DEL net1", "pa DEL eth0"}, defaults: []string{eth4, eth6},
	})
	b38.multus = "an error without rollback"

	b48 := route("B48", "", `["10.2.0.1"]`, step{verb: "ADD", calls: both, defaults: []string{net4, eth6}})
	b48.multus = "eth0 keeps its default; older releases also lost the one of IPv6"

	b49 := route("B49", "", `["10.2.0.1","fd02::1"]`, step{verb: "ADD", calls: both, defaults: []string{net4, net6}})
	b49.steps = append(b49.steps, step{do: "strict is set", act: setStrict, verb: "CHECK", calls: []string{"pa CHECK eth0", "pb CHECK net1"}, defaults: []string{net4, net6}, also: func(t *testing.T, r *Rig, o Outcome) {
		t.Helper()
		if eth0 := given(t, r, o, "pa CHECK eth0 prevResult"); strings.Contains(eth0, `"dst":"0.0.0.0/0"`) || strings.Contains(eth0, `"dst":"::/0"`) {
			t.Errorf("eth0's prevResult still has a default route: %s", eth0)
		}
		net1 := given(t, r, o, "pb CHECK net1 prevResult")
		for _, want := range []string{`"gw":"10.2.0.1"`, `"gw":"fd02::1"`} {
			if !strings.Contains(net1, want) {
				t.Errorf("net1's prevResult lacks %s: %s", want, net1)
			}
		}
	}})
	b49.multus = "eth0 keeps both"

	b50 := route("B50", "", `[]`, step{
		do: "pb installs a default of its own", act: func(r *Rig) { ownDefault(r.T, r.Netns) },
		verb: "ADD", calls: both, defaults: []string{eth4, own, eth6},
	})
	b50.multus = "at times none is left"

	all := []testCase{b38, b48, b49, b50}
	twice := func(a, b string) *string {
		return new(`[{"name":"neta","default-route":["` + a + `"]},{"name":"neta","default-route":["` + b + `"]}]`)
	}
	return append(all,
		testCase{number: "B51", networks: twice("10.2.0.1", "10.2.0.9"), steps: []step{withEvent(refused(networks+"[1].default-route[0]", networks+"[0]", "IPv4"))}},
		testCase{
			number: "B51", variant: "families, strict", conf: `"strict":true`, networks: twice("10.2.0.1", "fd02::1"),
			steps: []step{withEvent(refused(networks+"[1].default-route", networks+"[0]"))}, multus: "allows it",
		},
	)
}
