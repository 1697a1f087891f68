// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package doctor

import (
	"encoding/json"
	"errors"
	"os"
	"strings"
	"testing"

	"sigs.k8s.io/yaml"

	"github.com/weftnet/weft/internal/cli/checks"
	"github.com/weftnet/weft/internal/cli/doctor/doctortest"
	"github.com/weftnet/weft/internal/kube/rest"
)

// listCRDs serves CRDs given as YAML.
func listCRDs(all []string, denied error) doctortest.ListFunc {
	return func(plural, fields string) (found []string, _ error) {
		if plural != "customresourcedefinitions" {
			return nil, nil
		}
		for _, text := range all {
			raw, err := yaml.YAMLToJSON([]byte(text))
			if err != nil {
				return nil, err
			}
			var o struct{ Metadata rest.Meta }
			if err := json.Unmarshal(raw, &o); err != nil {
				return nil, err
			}
			if fields == "metadata.name="+o.Metadata.Name {
				found = append(found, string(raw))
			}
		}
		return found, denied
	}
}

func TestCRDs(t *testing.T) {
	shipped := func(name string) string {
		text, err := os.ReadFile("../../../deploy/crd-" + name + ".yaml")
		if err != nil {
			t.Fatal(err)
		}
		return string(text)
	}
	const nodes, clusters = "ciliumnetworkdrivernodeconfigs", "ciliumnetworkdriverclusterconfigs"
	older := func(version, rest string) string {
		return "metadata: {name: " + nodes + ".cilium.io}\nspec: {versions: [{name: " + version + ", served: true, " + rest + "}]}\n"
	}

	h := doctortest.NewHost(t)
	for _, name := range []string{"vlan", "static"} {
		h.Program(name)
	}
	const wantFinding = "info definitions: " + nodes + ".cilium.io has no status.conditions, so configuration errors appear only as events"

	for _, c := range []struct {
		name   string
		have   []string
		denied error
		want   string // empty for no finding
	}{
		{name: "as shipped", have: []string{shipped(nodes), shipped(clusters)}, want: "ok definitions: 2 CRDs of the network driver, with conditions"},
		{name: "none"},
		{name: "no status", have: []string{older("v2alpha1", "schema: {openAPIV3Schema: {properties: {spec: {}, status: {properties: {conditions: {}}}}}}")}, want: wantFinding},
		{name: "a status without conditions", have: []string{older("v2alpha1", "subresources: {status: {}}, schema: {openAPIV3Schema: {properties: {status: {properties: {managedBy: {}}}}}}")}, want: wantFinding},
		{
			name: "a status of anything", have: []string{older("v2alpha1", "subresources: {status: {}}, schema: {openAPIV3Schema: {properties: {status: {x-kubernetes-preserve-unknown-fields: true}}}}")},
			want: "ok definitions: 1 CRD of the network driver, with conditions",
		},
		{name: "another version", have: []string{older("v3", "subresources: {status: {}}")}, want: "warn definitions: " + nodes + ".cilium.io does not serve version v2alpha1"},
		{name: "not allowed", denied: errors.New("forbidden"), want: "unseen CRD " + nodes + ".cilium.io: forbidden"},
	} {
		t.Run(c.name, func(t *testing.T) {
			report := Node(t.Context(), Options{Root: h.Dir, Version: version, Now: at, API: doctortest.ServeAPI(t, listCRDs(c.have, c.denied), doctortest.AllowAll)})

			var got []string
			for _, check := range report.Checks {
				if check.Check == checks.Definitions {
					got = append(got, check.Result+" definitions: "+check.Text)
				}
			}
			for _, text := range report.Unseen {
				if strings.HasPrefix(text, "CRD "+nodes) {
					got = append(got, "unseen CRD "+nodes+".cilium.io"+text[strings.LastIndex(text, ": "):])
				}
			}
			if strings.Join(got, "\n") != c.want {
				t.Errorf("got %q, want %q", got, c.want)
			}
		})
	}
}
