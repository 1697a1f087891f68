// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package plan_test

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/weftnet/weft/internal/cni/netconf"
	"github.com/weftnet/weft/internal/cni/plan"
	"github.com/weftnet/weft/internal/cni/selection"
)

// checkPlan checks the invariants of every plan.
func checkPlan(t testing.TB, p *plan.Plan) {
	t.Helper()
	names := map[string]bool{}
	families := map[bool]bool{}
	for i, a := range p.Attachments {
		err := selection.InterfaceName(a.IfName)
		require.NoError(t, err, "attachment %d: interface name %q", i, a.IfName)
		assert.False(t, names[a.IfName], "attachment %d: interface name %q", i, a.IfName)
		names[a.IfName] = true
		assert.NoError(t, netconf.NetworkName(a.Conf.Name), "attachment %d", i)
		assert.True(t, netconf.KnownVersion(a.Conf.CNIVersion), "attachment %d", i)
		assert.NotEmpty(t, a.Conf.Plugins, "attachment %d", i)

		for _, plugin := range a.Conf.Plugins {
			assert.NotContains(t, plugin.Type, "/", "attachment %d", i)
			assert.NotEmpty(t, plugin.Type, "attachment %d", i)
			assert.NotEqual(t, "..", plugin.Type, "attachment %d", i)
			assert.True(t, json.Valid(plugin.Conf), "attachment %d", i)
		}
		for name, value := range a.RuntimeConfig {
			assert.True(t, json.Valid(value), "attachment %d: argument %s is %q", i, name, value)
		}
		for _, g := range a.Gateways {
			assert.False(t, families[g.Is4()], "attachment %d: a second gateway of a family, %v", i, g)
			families[g.Is4()] = true
		}
	}

	assert.NotEmpty(t, p.Attachments)
	assert.LessOrEqual(t, len(p.Attachments), plan.MaxNetworks+1)
	_, err := json.Marshal(p)
	assert.NoError(t, err, "encode plan")
}

// FuzzPlan varies the configuration, both annotations, a NAD, a file and CNI_ARGS.
func FuzzPlan(f *testing.F) {
	nad := `{"cniVersion":"1.0.0","type":"pb","capabilities":{"ips":true,"deviceID":true,"CNIDeviceInfoFile":true},"args":{"cni":{"a":9},"o":1}}`
	list := `{"name":"cn","plugins":[{"type":"pa","args":{"cni":{"a":9}}},{"type":"pb"}]}`
	f.Add(delegatesPA, "neta,other/netb@foo0,neta", "", nad, list, podArgs)
	f.Add(delegatesPA, "neta@net2,neta", "[]", nad, list, podArgs+";FOO=a=b;")
	f.Add(`"strict":true,"namespaceIsolation":true,`+delegatesPA, `[{"name":"other/netb","mac":"24:8a:07:03:00:8d:ae:2f"},null]`, "neta@foo0", nad, list, "")
	f.Add(`"clusterNetwork":"cn","defaultNetworks":["a","/b"],"auxiliaryCNIChainName":"aux"`,
		`[{"name":"neta","cni-args":{"a":1},"ips":["10.1.1.5/24"],"default-route":["10.1.1.1"]}]`, "netk", "", list, podArgs)
	f.Add(`"clusterNetwork":"/c/x.conflist","runtimeConfig":{"ips":["1.2.3.4"]}`, "{}", "", `{"plugins":[]}`, `{bad`, "K8S_POD_UID=other")
	f.Add(delegatesPA, "null", "null", `{"type":"../x","args":"str"}`, "[]", "=")

	f.Fuzz(func(t *testing.T, conf, networks, def, nad, file, args string) {
		c, _, err := netconf.Parse([]byte(`{"cniVersion":"1.0.0","name":"m","type":"X",` + conf + "}"))
		if err != nil {
			checkErrors(t, err)
			return
		}
		in := (&fixture{networks: networks, def: def}).input(t)
		in.Conf = c
		in.Sandbox.Args = args
		in.Devices = map[string][]string{"ex.com/vf": {"b", "a", "b"}}

		for range 6 {
			out, err := plan.Make(in)
			if err != nil {
				checkErrors(t, err)
				if len(out.NeedNADs)+len(out.NeedFiles) == 0 {
					return
				}
			}
			if out.Plan != nil {
				checkPlan(t, out.Plan)
				return
			}
			for _, at := range out.NeedNADs {
				in.NADs[at] = plan.NAD{Found: at.Name != "gone", Config: nad, ResourceName: map[bool]string{true: "ex.com/vf"}[len(at.Name)%2 == 0]}
			}
			for _, need := range out.NeedFiles {
				in.Files[need] = plan.File{Need: need, Found: true, Path: "/c/x", Data: []byte(file), Chained: [][]byte{[]byte(nad)}}
			}
		}
		t.Error("Make keeps requesting inputs")
	})
}

// Planning fails exactly when interface names conflict. Otherwise names follow the request order.
func TestNamesProperty(t *testing.T) {
	rapid.Check(t, func(r *rapid.T) {
		asked := rapid.SliceOfN(rapid.SampledFrom([]string{"", "", "net1", "net2", "net3", "eth0", "x", "y"}), 0, 6).Draw(r, "names")
		reserved := rapid.SliceOfN(rapid.SampledFrom([]string{"net1", "x", "r"}), 0, 2).Draw(r, "reserved")

		var items []string
		want := []string{"eth0"}
		clash := false
		taken := map[string]bool{"eth0": true}
		for _, name := range reserved {
			taken[name] = true
		}
		for i, name := range asked {
			items = append(items, "neta@"+name)
			if name == "" {
				name = fmt.Sprintf("net%d", i+1)
			}
			clash = clash || taken[name]
			taken[name] = true
			want = append(want, name)
		}

		f := fixture{networks: strings.Join(items, ","), reserved: reserved}
		p, err := f.make(t)

		if clash != (err != nil) {
			r.Fatalf("clash %t, error %v", clash, err)
		}
		for i := range want {
			if err == nil && p.Attachments[i].IfName != want[i] {
				r.Fatalf("attachment %d is %s, want %s", i, p.Attachments[i].IfName, want[i])
			}
		}
	})
}

// input100 returns a pod that requests 100 different NADs.
func input100(t testing.TB) plan.Input {
	t.Helper()
	var items []string
	for i := range 100 {
		items = append(items, fmt.Sprintf(`{"name":"net-%d","ips":["10.0.%d.5/24"],"mac":"02:00:00:00:00:%02x","cni-args":{"vlan":%d}}`, i, i, i, i))
	}
	in := (&fixture{networks: "[" + strings.Join(items, ",") + "]"}).input(t)
	for i := range 100 {
		in.NADs[plan.NADRef{Namespace: "default", Name: fmt.Sprintf("net-%d", i)}] = plan.NAD{Found: true, ResourceName: "ex.com/vf", Config: fmt.Sprintf(
			`{"cniVersion":"1.0.0","plugins":[{"type":"macvlan","master":"eth%d","mode":"bridge","capabilities":{"ips":true,"mac":true,"deviceID":true},"ipam":{"type":"static","routes":[{"dst":"10.9.0.0/16"}]}},{"type":"tuning","sysctl":{"net.ipv4.conf.all.arp_filter":"1"}}]}`, i)}
	}
	in.Devices = map[string][]string{}
	for i := range 100 {
		in.Devices["ex.com/vf"] = append(in.Devices["ex.com/vf"], fmt.Sprintf("0000:%02x:00.0", i))
	}
	return in
}

func BenchmarkPlan100(b *testing.B) {
	in := input100(b)
	b.ReportAllocs()
	for b.Loop() {
		out, err := plan.Make(in)
		if err != nil || len(out.Plan.Attachments) != 101 {
			b.Fatalf("plan: %v", err)
		}
	}
}
