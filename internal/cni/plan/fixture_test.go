// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package plan_test

import (
	"encoding/json"
	"errors"
	"maps"
	"reflect"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/stretchr/testify/assert"

	"github.com/weftnet/weft/internal/cni/cnierr"
	"github.com/weftnet/weft/internal/cni/netconf"
	"github.com/weftnet/weft/internal/cni/plan"
	"github.com/weftnet/weft/internal/tenant"
)

// fixture describes the inputs of Make. Zero fields have the defaults of test/conformance.
type fixture struct {
	conf      string // JSON members other than cniVersion, name and type
	ns        string
	networks  string
	def       string
	notes     map[string]string // other annotations
	uid       string
	args      string
	nads      map[string]string // in addition to default/neta and other/netb
	resources map[string]string // resourceName annotations
	rules     map[string]string // annotations of every NAD
	files     map[plan.Need]plan.File
	devices   map[string][]string
	reserved  []string
	labels    map[string]string
	noPod     bool
	ipam      plan.IPAMMode

	rounds int // number of calls to Make
}

const delegatesPA = `"delegates":[{"cniVersion":"1.0.0","name":"defnet","type":"pa"}]`

func (f *fixture) input(t testing.TB) plan.Input {
	t.Helper()
	members := f.conf
	if members == "" {
		members = delegatesPA
	}
	conf, _, err := netconf.Parse([]byte(`{"cniVersion":"1.0.0","name":"m","type":"X",` + members + "}"))
	if err != nil {
		t.Fatalf("parse configuration: %v", err)
	}

	in := plan.Input{
		Conf:     conf,
		Sandbox:  plan.Sandbox{ContainerID: "cid1", IfName: "eth0", Netns: "/proc/1/ns/net", Args: f.args},
		NADs:     map[plan.NADRef]plan.NAD{},
		Files:    map[plan.Need]plan.File{},
		Reserved: f.reserved,
		IPAM:     f.ipam,
	}
	if f.args == "" {
		in.Sandbox.Args = "IgnoreUnknown=1;K8S_POD_NAMESPACE=default;K8S_POD_NAME=pod-a;K8S_POD_INFRA_CONTAINER_ID=cid1;K8S_POD_UID=uid-1"
	}
	if f.noPod {
		return in
	}

	in.Pod = &plan.Pod{Namespace: "default", Name: "pod-a", UID: "uid-1", Annotations: map[string]string{}}
	in.Pod.SetLabels(f.labels)
	if f.ns != "" {
		in.Pod.Namespace = f.ns
	}
	if f.uid != "" {
		in.Pod.UID = f.uid
	}
	maps.Copy(in.Pod.Annotations, f.notes)
	if f.networks != "" {
		in.Pod.Annotations[plan.NetworksAnnotation] = f.networks
	}
	if f.def != "" {
		in.Pod.Annotations[plan.DefaultNetworkAnnotation] = f.def
	}
	return in
}

func (f *fixture) lookUp(at plan.NADRef) plan.NAD {
	key := at.Namespace + "/" + at.Name
	config, ok := f.nads[key]
	if !ok {
		config, ok = map[string]string{
			"default/neta": `{"cniVersion":"1.0.0","type":"pb"}`,
			"other/netb":   `{"cniVersion":"1.0.0","type":"pc"}`,
		}[key]
	}
	return plan.NAD{Found: ok, Config: config, ResourceName: f.resources[key], Rules: tenant.RulesOf(f.rules)}
}

// make supplies the inputs that Make requests until it returns a plan or an error.
func (f *fixture) make(t testing.TB) (*plan.Plan, error) {
	t.Helper()
	in := f.input(t)
	for f.rounds = 1; f.rounds <= 5; f.rounds++ {
		out, err := plan.Make(in)
		if err != nil && out.Plan != nil {
			t.Error("an error and a plan at once")
		}
		if err != nil && len(out.NeedNADs)+len(out.NeedFiles) == 0 {
			if out.NeedDevices {
				t.Error("Make requested devices despite errors")
			}
			checkErrors(t, err)
			return nil, err
		}
		if out.Plan != nil {
			again, err := plan.Make(in)
			if err != nil || !reflect.DeepEqual(out, again) {
				t.Errorf("Make is not deterministic: %v", err)
			}
			in.Explain = true
			explained, err := plan.Make(in)
			if err != nil || !reflect.DeepEqual(out.Plan, explained.Plan) || len(explained.Decisions) == 0 {
				t.Errorf("Explain changed the plan: %v", err)
			}
			return out.Plan, nil
		}

		for _, at := range out.NeedNADs {
			if _, asked := in.NADs[at]; asked {
				t.Fatalf("NAD %v is asked for again", at)
			}
			in.NADs[at] = f.lookUp(at)
		}
		for _, need := range out.NeedFiles {
			if _, asked := in.Files[need]; asked {
				t.Fatalf("file %s is asked for again", need)
			}
			file := f.files[need]
			file.Need = need
			in.Files[need] = file
		}
		if out.NeedDevices {
			if in.Devices != nil {
				t.Fatal("devices are asked for again")
			}
			in.Devices = map[string][]string{}
			maps.Copy(in.Devices, f.devices)
		}
	}

	t.Fatal("Make keeps requesting inputs")
	return nil, nil
}

// checkErrors checks the invariants of every error.
func checkErrors(t testing.TB, err error) {
	t.Helper()
	all := cnierr.All(err)
	assert.NotEmpty(t, all, "the error contains no CNI error: %v", err)
	for _, f := range all {
		text := f.Error()
		assert.NotZero(t, f.Code)
		assert.NotEmpty(t, f.Object)
		assert.NotEmpty(t, f.Text)
		assert.NotRegexp(t, "[\n\r]", text)
		assert.LessOrEqual(t, len(text), cnierr.MaxText)
		assert.NotContains(t, strings.ToLower(text), "not found")
		assert.NotEqual(t, cnierr.Internal, f.Code, "internal error: %q", text)
	}
}

// show returns "ifName network" for each attachment.
func show(p *plan.Plan) []string {
	var lines []string
	for _, a := range p.Attachments {
		lines = append(lines, a.IfName+" "+a.Network)
	}
	return lines
}

func mustPlan(t *testing.T, f fixture) *plan.Plan {
	t.Helper()
	p, err := f.make(t)
	if err != nil {
		t.Fatalf("plan: %v", err)
	}
	return p
}

// wantError requires err to be a single error with the given code that contains all words.
func wantError(t *testing.T, err error, code cnierr.Code, words ...string) {
	t.Helper()
	all := cnierr.All(err)
	if len(all) != 1 {
		t.Fatalf("want one error with %q, got %d: %v", words, len(all), err)
	}
	if all[0].Code != code {
		t.Errorf("code %d, want %d", all[0].Code, code)
	}
	for _, word := range words {
		if !strings.Contains(all[0].Error(), word) {
			t.Errorf("%q is not in %q", word, all[0].Error())
		}
	}
}

// sameJSON compares JSON values, ignoring whitespace and key order.
func sameJSON(t *testing.T, what string, got []byte, want string) {
	t.Helper()
	var g, w any
	if err := errors.Join(json.Unmarshal(got, &g), json.Unmarshal([]byte(want), &w)); err != nil {
		t.Fatalf("%s: %v in %s", what, err, got)
	}
	if diff := cmp.Diff(w, g); diff != "" {
		t.Errorf("%s (-want +got):\n%s", what, diff)
	}
}

func texts(warnings []cnierr.Warning) string {
	var b strings.Builder
	for _, w := range warnings {
		b.WriteString(w.Object + ": " + w.Field + ": " + w.Text + "\n")
	}
	return b.String()
}
