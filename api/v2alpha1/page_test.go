// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package v2alpha1_test

import (
	"reflect"
	"slices"
	"strings"
	"testing"

	"sigs.k8s.io/yaml"

	"github.com/weftnet/weft/api/v2alpha1"
	"github.com/weftnet/weft/test/manual"
)

func TestReferenceDocumentsEveryField(t *testing.T) {
	page := manual.Page(t, "reference/dra.md").Text
	for _, v := range []any{
		v2alpha1.CiliumNetworkDriverNodeConfigSpec{},
		v2alpha1.SRIOVConfig{},
		v2alpha1.SRIOVInterface{},
		v2alpha1.DummyConfig{},
		v2alpha1.HostNICConfig{},
		v2alpha1.Route{},
		v2alpha1.DevicePool{},
		v2alpha1.DeviceFilter{},
		v2alpha1.DeviceConfig{},
		v2alpha1.CiliumNetworkDriverClusterConfigSpec{},
	} {
		for field := range reflect.TypeOf(v).Fields() {
			name, _, _ := strings.Cut(field.Tag.Get("json"), ",")
			if name == "deviceManagerConfigs" || name == "pools" || name == "ifaces" { // documented through their subfields
				name += "."
			}
			parent := strings.TrimSuffix(name, ".")
			spellings := []string{"`" + name + "`", "." + name + "`", "`" + parent, "." + parent + "[]"}
			if !slices.ContainsFunc(spellings, func(s string) bool { return strings.Contains(page, s) }) {
				t.Errorf("the reference does not document %s of %T, want one of %q", name, v, spellings)
			}
		}
	}
}

func TestGuideExampleIsValid(t *testing.T) {
	text := manual.Code(t, "guides/dra.md", "kind: CiliumNetworkDriverNodeConfig")
	c := &v2alpha1.CiliumNetworkDriverNodeConfig{}
	if err := yaml.UnmarshalStrict([]byte(text), c); err != nil {
		t.Fatalf("%v in\n%s", err, text)
	}
	if err := c.Spec.ValidateFor(c.Name); err != nil {
		t.Error(err)
	}
}
