// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package plan_test

import (
	"encoding/json"
	"testing"

	"github.com/weftnet/weft/internal/cni/netconf"
	"github.com/weftnet/weft/internal/cni/plan"
)

func TestOnlyPodsWithOtherNetworksKeepThePrimary(t *testing.T) {
	conf, _, err := netconf.Parse([]byte(`{"name":"w","delegates":[{"name":"pods","type":"ptp"}],"multusNamespace":"ns","clusterRoutes":["10.244.1.0/16","fd00::a"]}`))
	if err != nil {
		t.Fatal(err)
	}
	const ranges = `{"ranges":["10.244.0.0/16","fd00::a/128"]`

	for name, tt := range map[string]struct {
		networks, primary string
		claimed           []string
		want              string
	}{
		"no other network":   {want: "null"},
		"a secondary":        {networks: "lan", want: ranges + "}"},
		"a claimed device":   {claimed: []string{"vf0"}, want: ranges + `,"claimed":["vf0"]}`},
		"a replaced primary": {networks: "lan", primary: "lan", want: "null"},
	} {
		out, err := plan.Make(plan.Input{
			Conf:     conf,
			Sandbox:  plan.Sandbox{ContainerID: "c", IfName: "eth0"},
			Reserved: tt.claimed,
			Pod:      &plan.Pod{Namespace: "ns", Name: "p", Annotations: map[string]string{plan.NetworksAnnotation: tt.networks, plan.DefaultNetworkAnnotation: tt.primary}},
			NADs:     map[plan.NADRef]plan.NAD{{Namespace: "ns", Name: "lan"}: plan.NewNAD(`{"cniVersion":"1.0.0","type":"macvlan"}`, nil)},
		})
		if err != nil {
			t.Fatalf("%s: got the error %v, want none", name, err)
		}
		if got, _ := json.Marshal(out.Plan.KeepPrimary); string(got) != tt.want {
			t.Errorf("%s: keepPrimary is %s, want %s", name, got, tt.want)
		}
	}
}
