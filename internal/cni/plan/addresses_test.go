// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package plan_test

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/weftnet/weft/internal/cni/cnierr"
	"github.com/weftnet/weft/internal/cni/plan"
	"github.com/weftnet/weft/internal/tenant"
)

const (
	leasedPlugin      = `{"type":"macvlan","IPAM":{"type":"weft-ipam","range":"10.0.0.0/24","network_name":"s","order":"lowest"}}`
	persistentNetwork = `{"name":"cni","allowPersistentIPs":true,"plugins":[{"type":"pa"},` + leasedPlugin + `]}`
	whereaboutsPlugin = `{"type":"macvlan","ipam":{"type":"whereabouts","range":"10.0.0.0/24"}}`
	clearedPlugin     = `{"type":"macvlan","ipam":{"type":"weft-ipam"}}`
	withClaim         = `{"name":"lan","ipam-claim-reference":"vm.lan"}`
)

func onLAN(mode plan.IPAMMode, config, networks string) fixture {
	return fixture{ipam: mode, networks: networks, nads: map[string]string{"default/lan": config}}
}

func TestAddressRequest(t *testing.T) {
	f := onLAN(plan.IPAMEnabled, persistentNetwork, `[{"name":"lan","ips":["10.0.0.7"]},`+withClaim+`]`)
	f.conf = `"strict":true,` + delegatesPA
	p := mustPlan(t, f)
	fixed, claimed := p.Attachments[1], p.Attachments[2]
	r := fixed.IPAM
	assert.Equal(t, "default/lan", r.Network)
	assert.Equal(t, "cni", r.CNIName)
	assert.Equal(t, "net1", r.Interface)
	assert.Equal(t, "s", r.Space)
	assert.EqualValues(t, "lowest", r.Order)
	assert.Empty(t, r.Claim)
	assert.Equal(t, "10.0.0.7", r.Ranges[0].Requested.String())
	r = claimed.IPAM
	assert.Equal(t, "vm.lan", r.Claim)
	assert.Equal(t, "net2", r.Interface)
	assert.False(t, r.Ranges[0].Requested.IsValid(), "second request: %+v", r)
	assert.Nil(t, p.Attachments[0].IPAM)
	assert.Empty(t, p.Warnings)
	sameJSON(t, "plugin", fixed.Conf.Plugins[fixed.IPAMPlugin].Conf, clearedPlugin)

	f = onLAN(plan.IPAMEnabled, leasedPlugin, "["+withClaim+"]")
	f.args = "IP=10.0.0.8/24;GATEWAY=10.0.0.1"
	p = mustPlan(t, f)
	r = p.Attachments[1].IPAM
	assert.Empty(t, r.Claim)
	assert.Equal(t, "10.0.0.8", r.Ranges[0].Requested.String())
	assert.Equal(t, "10.0.0.1", r.Ranges[0].Gateway.String())
	wantWarning(t, p, "does not set allowPersistentIPs")
}

func TestAddressRequestInCNIArgs(t *testing.T) {
	const asking = `[{"name":"lan","cni-args":{"ips":["10.0.0.51"]}}]`
	inNAD := strings.Replace(leasedPlugin, `{`, `{"args":{"cni":{"ips":["10.0.0.50/24"]}},`, 1)
	for _, c := range []struct{ config, networks, want string }{
		{leasedPlugin, asking, "10.0.0.51"},
		{inNAD, `[{"name":"lan","cni-args":{"other":1}}]`, "10.0.0.50"},
		{inNAD, asking, "10.0.0.51"},
	} {
		if got := mustPlan(t, onLAN(plan.IPAMEnabled, c.config, c.networks)).Attachments[1].IPAM.Ranges; len(got) != 1 || got[0].Requested.String() != c.want {
			t.Errorf("%s on %s: got %+v, want a request for %s", c.networks, c.config, got, c.want)
		}
	}
	f := onLAN(plan.IPAMEnabled, leasedPlugin, `[{"name":"lan","cni-args":{"ips":"10.0.0.51"}}]`)
	_, err := f.make(t)
	wantError(t, err, cnierr.Config, "args.cni.ips must be a list")
}

func TestPodGetsNoAddressOfItsOwnRouter(t *testing.T) {
	p := mustPlan(t, onLAN(plan.IPAMEnabled, leasedPlugin, `[{"name":"lan"},{"name":"lan","default-route":["10.0.0.1"]}]`))
	for _, a := range p.Attachments[1:] {
		if got := a.IPAM.Ranges[0].Usable[0].First.String(); got != "10.0.0.2" {
			t.Errorf("the range of %s starts at %s, want 10.0.0.2", a.IfName, got)
		}
	}
	f := onLAN(plan.IPAMEnabled, leasedPlugin, `[{"name":"lan","default-route":["10.0.0.1"],"ips":["10.0.0.1"]}]`)
	_, err := f.make(t)
	wantError(t, err, cnierr.Config, "belongs to a router (the pod's default-route)")
}

func TestRouterPodObeysTenantRules(t *testing.T) {
	routed := strings.Replace(leasedPlugin, `"order"`, `"gateway":"10.0.0.2","routes":[{"dst":"10.9.0.0/16","gw":"10.0.0.3"}],"order"`, 1)
	for _, ip := range []string{"10.0.0.2/24", "10.0.0.3/24"} {
		f := onLAN(plan.IPAMEnabled, routed, `[{"name":"lan","ips":["`+ip+`"]}]`)
		mustPlan(t, f)
		for want, rules := range map[string]map[string]string{
			"forbids ips": {tenant.ForbiddenAnnotation: "ips"}, "does not list namespace": {tenant.NamespacesAnnotation: "vpn"},
		} {
			f.rules = rules
			_, err := f.make(t)
			wantError(t, err, cnierr.Config, want)
		}
	}
}

func TestAddressErrors(t *testing.T) {
	routes := `"routes":[` + strings.Repeat(`{"dst":"10.1.0.0/16"},`, 1000) + `{"dst":"::/0"}],"order"`
	for want, f := range map[string]fixture{
		"ipam.type: weft-ipam requires weft-agent":       onLAN(plan.IPAMNoAgent, leasedPlugin, "lan"),
		"set ipam.enabled":                               onLAN(plan.IPAMDisabled, leasedPlugin, "lan"),
		"default/lan: spec.config plugins[1].ipam.range": onLAN(plan.IPAMEnabled, strings.Replace(persistentNetwork, "/24", "/32", 1), "lan,lan"),
		"only one plugin":                                onLAN(plan.IPAMEnabled, `{"plugins":[`+leasedPlugin+`,`+leasedPlugin+`]}`, "lan"),
		"[0].ips: network default/lan: 10.9.0.1":         onLAN(plan.IPAMEnabled, leasedPlugin, `[{"name":"lan","ips":["10.9.0.1"]}]`),
		"[1].ipam-claim-reference: IPAMClaim":            onLAN(plan.IPAMEnabled, persistentNetwork, "["+withClaim+","+withClaim+"]"),
		`[0].ipam-claim-reference: "a/b"`:                onLAN(plan.IPAMEnabled, persistentNetwork, `[{"name":"lan","ipam-claim-reference":"a/b"}]`),
		`configuration_path: "/flat" does not exist`:     onLAN(plan.IPAMEnabled, `{"type":"pa","ipam":{"type":"weft-ipam","configuration_path":"/flat"}}`, "lan"),
		"bytes together":                                 onLAN(plan.IPAMEnabled, strings.Replace(leasedPlugin, `"order"`, routes, 1), strings.Repeat("lan,", 250)+"lan"),
	} {
		t.Run(want, func(t *testing.T) {
			_, err := f.make(t)
			wantError(t, err, cnierr.Config, want)
		})
	}
}

func TestWhereaboutsIsUntouchedWithoutTakeover(t *testing.T) {
	invalid := strings.Replace(whereaboutsPlugin, "/24", "/99", 1)
	for _, mode := range []plan.IPAMMode{plan.IPAMNoAgent, plan.IPAMDisabled, plan.IPAMEnabled} {
		p := mustPlan(t, onLAN(mode, invalid, "lan"))
		if a := p.Attachments[1]; a.IPAM != nil || string(a.Conf.Plugins[0].Conf) != invalid || len(p.Warnings) > 0 {
			t.Errorf("mode %d: %+v", mode, p)
		}
	}
}

func TestTakeoverReadsTheFlatFile(t *testing.T) {
	f := onLAN(plan.IPAMTakeOver, whereaboutsPlugin, "lan")
	f.files = map[plan.Need]plan.File{"whereabouts/": {Found: true, Data: []byte(`{"network_name":"flat"}`)}}
	a := mustPlan(t, f).Attachments[1]
	if a.IPAM.Space != "flat" || !a.IPAM.Whereabouts || a.Conf.Plugins[0].IPAM != "weft-ipam" {
		t.Errorf("attachment %+v with request %+v", a, a.IPAM)
	}
	sameJSON(t, "plugin", a.Conf.Plugins[0].Conf, clearedPlugin)

	// An older weft-cni answers like this.
	f.files["whereabouts/"] = plan.File{Warnings: []cnierr.Warning{{Object: "need", Text: "this version of weft-cni cannot read the requested kind of file"}}}
	_, err := f.make(t)
	wantError(t, err, cnierr.Config, "this version of weft-cni")
}

// STATUS, GC and DEL without a record plan the configured networks without the agent.
func TestNoAddressRequestWithoutPod(t *testing.T) {
	if a := mustPlan(t, fixture{noPod: true, conf: `"delegates":[` + leasedPlugin + `]`}).Attachments[0]; a.IPAM != nil {
		t.Errorf("request: %+v", a.IPAM)
	}
}
