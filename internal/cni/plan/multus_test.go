// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package plan_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/weftnet/weft/internal/cni/cnierr"
	"github.com/weftnet/weft/internal/cni/plan"
)

func wantWarning(t *testing.T, p *plan.Plan, want string) {
	t.Helper()
	if got := texts(p.Warnings); (got == "") != (want == "") || !strings.Contains(got, want) {
		t.Errorf("warnings %q, want %q", got, want)
	}
}

func TestResourceWithoutDevices(t *testing.T) {
	const marker = "bridge.network.kubevirt.io/br2"

	for name, tt := range map[string]struct {
		resource, config, warning, err string
		strict                         bool
	}{
		"bridge-marker":         {resource: marker, config: `{"type":"bridge"}`},
		"bridge-marker, strict": {resource: marker, config: `{"type":"bridge"}`, strict: true},
		"ovs-cni":               {resource: "ovs-cni.network.kubevirt.io/br1", config: `{"type":"ovs"}`},
		"claim template name":   {resource: "single-gpu", config: `{"type":"dummy"}`, warning: "gets no device"},
		"unknown, strict":       {resource: "single-gpu", config: `{"type":"dummy"}`, strict: true, err: "gets no device"},
		"registered":            {resource: "ex.com/vf", config: `{"type":"ovs"}`, err: "has 0 for 1"},
		"plugin needs one":      {resource: "ex.com/typo", config: `{"type":"sriov"}`, err: "has 0 for 1"},
		"NAD names one":         {resource: "ex.com/nic", config: `{"type":"host-device","device":"eth3"}`, warning: "gets no device"},
	} {
		t.Run(name, func(t *testing.T) {
			f := fixture{
				conf:      fmt.Sprintf(`"strict":%t,%s`, tt.strict, delegatesPA),
				networks:  "neta",
				nads:      map[string]string{"default/neta": tt.config},
				resources: map[string]string{"default/neta": tt.resource},
				devices:   map[string][]string{"ex.com/vf": nil},
			}

			if tt.err != "" {
				_, err := f.make(t)
				wantError(t, err, cnierr.Config, networks+"[0]", tt.resource, tt.err)
				return
			}

			p := mustPlan(t, f)
			wantWarning(t, p, tt.warning)
			if a := p.Attachments[1]; a.DeviceID != "" || a.ResourceName != "" || string(a.Conf.Plugins[0].Conf) != tt.config {
				t.Errorf("attachment has a device: %+v", a)
			}
		})
	}
}

func TestPodCannotChooseUnallocatedDevice(t *testing.T) {
	for _, plugin := range []string{`"host-device"`, `"host-device","device":"eth3"`, `"sriov"`, `"ovs"`} {
		for _, resource := range []string{"ex.com/nic", "ovs-cni.network.kubevirt.io/br1"} {
			f := fixture{
				networks:  `[{"name":"neta","deviceID":"0000:03:00.0"}]`,
				nads:      map[string]string{"default/neta": `{"capabilities":{"deviceID":true},"type":` + plugin + `}`},
				resources: map[string]string{"default/neta": resource},
			}
			_, err := f.make(t)
			wantError(t, err, cnierr.Config, networks+"[0].deviceID", resource, "is not allowed")
		}
	}
}

// STATUS and GC plan the primary network without a pod.
func TestResourceWithoutPod(t *testing.T) {
	in := (&fixture{conf: `"clusterNetwork":"cn"`, noPod: true}).input(t)
	in.LookUp = true
	in.NADs[plan.NADRef{Namespace: "kube-system", Name: "cn"}] = plan.NAD{Found: true, Config: `{"type":"sriov"}`, ResourceName: "ex.com/vf"}
	if out, err := plan.Make(in); err != nil || out.Plan == nil {
		t.Errorf("got %+v, %v", out, err)
	}
}

func TestRequestsWithoutCapability(t *testing.T) {
	const mac, ip = `"mac":"02:00:00:00:00:07"`, `"ips":["10.0.0.5/24"]`
	for _, tt := range []struct{ config, request, warning string }{
		{`{"type":"bridge"}`, mac + `,"interface":"pod16477688c0e"`, ""},
		{`{"plugins":[{"type":"ptp"},{"type":"tuning"}]}`, mac, ""},
		{`{"type":"macvlan","ipam":{"type":"host-local"}}`, mac + "," + ip, ""},
		{`{"type":"ovn-k8s-cni-overlay"}`, mac + "," + ip + `,"ipam-claim-reference":"vm.blue"`, ""},
		{`{"type":"ipvlan"}`, mac, "capability mac"},
		{`{"type":"bridge","ipam":{"type":"dhcp"}}`, ip, "capability ips"},
		{`{"type":"bridge","ipam":{"type":"host-local"}}`, `"ips":["10.0.0.5","fd00::5"]`, "capability ips"},
		{`{"type":"bridge"}`, `"bandwidth":{"egressRate":1}`, "capability bandwidth"},
	} {
		t.Run(tt.config, func(t *testing.T) {
			f := fixture{nads: map[string]string{"default/neta": tt.config}, networks: `[{"name":"neta",` + tt.request + `}]`}
			wantWarning(t, mustPlan(t, f), tt.warning)
			f.conf = `"strict":true,` + delegatesPA
			if _, err := f.make(t); err == nil {
				t.Error("strict accepted an undeclared capability")
			}
		})
	}
}

const typeAndPlugins = `{"name":"n","type":"pa","plugins":[{"type":"pb"}]}`

func TestNADIsReadAsInMultus(t *testing.T) {
	for _, tt := range []struct{ config, want, warning string }{
		{typeAndPlugins, "n 0.3.1 pa  map[]", "spec.config plugins: is ignored"},
		{`{"type":"","plugins":[{"type":"pb"}]}`, "neta 0.3.1 pb  map[]", ""},
		{`{"type":null,"plugins":[{"TYPE":"pb"}]}`, "neta 0.3.1 pb  map[]", ""},
		{`{"Name":"n","cniversion":"0.4.0","Type":"pa","IPAM":{"Type":"static"},"Capabilities":{"ips":true}}`, "neta 0.4.0 pa static map[ips:true]", ""},
		{`{"type":"pa","Type":"pb"}`, "neta 0.3.1 pb  map[]", ""},
		{`{"type":"pa","args":["x"]}`, "neta 0.3.1 pa  map[]", ""},
		{`{"type":"pa","cniVersion":"0.4.0","cniVersions":["1.1.0"]}`, "neta 0.4.0 pa  map[]", ""},
	} {
		t.Run(tt.config, func(t *testing.T) {
			p := mustPlan(t, fixture{nads: map[string]string{"default/neta": tt.config}, networks: "neta"})
			n := p.Attachments[1].Conf
			if got := fmt.Sprintf("%s %s %s %s %v", n.Name, n.CNIVersion, n.Plugins[0].Type, n.Plugins[0].IPAM, n.Plugins[0].Capabilities); got != tt.want {
				t.Errorf("got %q, want %q", got, tt.want)
			}
			wantWarning(t, p, tt.warning)
		})
	}
}

// A runtime ignores a conflist's top-level type, so the primary network must keep its list.
func TestPrimaryWithTypeAndPlugins(t *testing.T) {
	files := map[plan.Need]plan.File{}
	for _, path := range []string{"/a.conf", "/a.conflist"} {
		files[plan.Need("path/"+path)] = plan.File{Found: true, Path: path, Data: []byte(typeAndPlugins)}
	}
	for conf, want := range map[string]string{
		`"clusterNetwork":"/a.conflist"`:                                   "pb",
		`"clusterNetwork":"/a.conf"`:                                       "pa",
		`"delegates":[` + typeAndPlugins + `],"primaryConf":"/a.conflist"`: "pb",
		`"delegates":[` + typeAndPlugins + `]`:                             "pa",
	} {
		if got := mustPlan(t, fixture{conf: conf, files: files}).Attachments[0].Conf.Plugins[0].Type; got != want {
			t.Errorf("%s runs %s, want %s", conf, got, want)
		}
	}
}

func TestAuxiliaryChainUsesPrimaryVersion(t *testing.T) {
	p := mustPlan(t, fixture{
		conf:  `"delegates":[{"cniVersion":"0.4.0","type":"pa"}],"primaryConf":"/c/x.conf","auxiliaryCNIChainName":"aux"`,
		files: map[plan.Need]plan.File{"chain/aux": {Found: true, Chained: [][]byte{[]byte(`{"type":"pz"}`)}}},
	})
	if got := p.Attachments[1].Conf.CNIVersion; got != "0.4.0" {
		t.Errorf("version %s, want 0.4.0", got)
	}
}
