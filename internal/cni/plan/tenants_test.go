// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package plan_test

import (
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/weftnet/weft/internal/cni/cnierr"
	"github.com/weftnet/weft/internal/cni/plan"
	"github.com/weftnet/weft/internal/tenant"
)

func TestOnlyAllowedNamespacesUseANetwork(t *testing.T) {
	for list, allowed := range map[string]bool{"default": true, "a, default,b": true, "a,defaults": false, "other": false, "": false} {
		for _, f := range []fixture{{networks: "neta"}, {networks: "other/netb"}, {def: "other/netb"}} {
			f.rules = map[string]string{tenant.NamespacesAnnotation: list}
			if allowed {
				mustPlan(t, f)
				continue
			}
			_, err := f.make(t)
			wantError(t, err, cnierr.Config, "pod default/pod-a", tenant.NamespacesAnnotation, `does not list namespace "default"`)
		}
	}
	// The administrator's own networks are not requests.
	mustPlan(t, fixture{conf: `"clusterNetwork":"neta","multusNamespace":"default"`, rules: map[string]string{tenant.NamespacesAnnotation: ""}})
}

func TestForbiddenRequestsAreRefused(t *testing.T) {
	element := func(member string) fixture { return fixture{networks: `[{"name":"neta",` + member + `}]`} }

	for _, c := range []struct {
		forbidden, field string
		pod              fixture
	}{
		{"ips", "[0].ips", element(`"ips":["10.0.0.1/24"]`)},
		{"ips", "[0].cni-args.ips", element(`"cni-args":{"IPs":["10.0.0.1/24"]}`)},
		{"mac", "[0].mac", element(`"mac":"02:00:00:00:00:01"`)},
		{"mac", "[0].cni-args.mac", element(`"cni-args":{"mac":"02:00:00:00:00:01"}`)},
		{"mac", "[0].cni-args.mac", element(`"cni-args":{"MAC":"02:00:00:00:00:01"}`)},
		{"mac", "[0].infiniband-guid", element(`"infiniband-guid":"02:00:00:00:00:00:00:01"`)},
		{"cni-args", "[0].cni-args", element(`"cni-args":{"mtu":1400}`)},
		{"default-route", "[0].default-route", element(`"default-route":["10.0.0.1"]`)},
		{"default-route", "[0].default-route", element(`"default-route":[]`)},
		{"default-network", "default-network[0]", fixture{def: "default/neta"}},
	} {
		t.Run(c.field, func(t *testing.T) {
			mustPlan(t, c.pod)
			byNAD, byCluster := c.pod, c.pod
			byNAD.rules = map[string]string{tenant.ForbiddenAnnotation: c.forbidden}
			_, err := byNAD.make(t)
			wantError(t, err, cnierr.Config, c.field+":", "default/neta forbids "+c.forbidden)
			byCluster.conf = `"forbiddenRequests":["` + c.forbidden + `"],` + delegatesPA
			_, err = byCluster.make(t)
			wantError(t, err, cnierr.Config, c.field+":", "forbiddenRequests forbids "+c.forbidden)
		})
	}

	plain := element(`"interface":"data","cni-args":{}`)
	plain.rules = map[string]string{tenant.ForbiddenAnnotation: "ips, mac,cni-args,default-route,default-network"}
	mustPlan(t, plain)
}

func TestMisspeltRuleClosesTheNetwork(t *testing.T) {
	f := fixture{networks: "neta", rules: map[string]string{tenant.ForbiddenAnnotation: "ip"}}
	_, err := f.make(t)
	wantError(t, err, cnierr.Config, "NetworkAttachmentDefinition default/neta", tenant.ForbiddenAnnotation, `"ip" is not one of`)
}

func TestNewRuleAffectsOnlyNewAttachments(t *testing.T) {
	f := fixture{networks: "neta,other/netb", rules: map[string]string{tenant.NamespacesAnnotation: "nobody"}}
	in := f.input(t)
	for _, at := range []plan.NADRef{{Namespace: "default", Name: "neta"}, {Namespace: "other", Name: "netb"}} {
		in.NADs[at] = f.lookUp(at)
	}
	in.Attached = []plan.Attached{{Network: "defnet", IfName: "eth0"}, {Network: "default/neta", IfName: "net1", Selected: true}}
	_, err := plan.Make(in)
	wantError(t, err, cnierr.Config, "cannot use network other/netb")
}

func TestRequestThatNoKnownPluginChecksIsMarked(t *testing.T) {
	const requested = `[{"name":"lan","ips":["10.0.0.5/24"]}]`
	for name, c := range map[string]struct {
		ipam, networks string
		want           bool
	}{
		"an unknown plugin":   {`"type":"nv-ipam"`, requested, true},
		"through cni-args":    {`"type":"nv-ipam"`, `[{"name":"lan","cni-args":{"ips":["10.0.0.5/24"]}}]`, true},
		"an assigned address": {`"type":"nv-ipam"`, "lan", false},
		"host-local":          {`"type":"host-local","subnet":"10.0.0.0/24"`, requested, false},
		"static":              {`"type":"static"`, requested, false},
	} {
		config := `{"cniVersion":"1.0.0","type":"macvlan","capabilities":{"ips":true},"ipam":{` + c.ipam + `}}`

		p := mustPlan(t, onLAN(plan.IPAMDisabled, config, c.networks))

		assert.Equal(t, c.want, p.Attachments[1].Unchecked, name)
	}
}
