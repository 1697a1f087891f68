// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package v2alpha1_test

import (
	"os"
	"reflect"
	"strings"
	"testing"

	"sigs.k8s.io/yaml"

	"github.com/weftnet/weft/api/v2alpha1"
)

func readPage(t *testing.T, name string) string {
	t.Helper()
	b, err := os.ReadFile("../../docs/" + name)
	if err != nil {
		t.Fatal(err)
	}
	return string(b)
}

func TestReferenceDocumentsEveryField(t *testing.T) {
	page := readPage(t, "reference/dra.md")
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
			if !strings.Contains(page, "`"+name+"`") && !strings.Contains(page, "."+name+"`") && !strings.Contains(page, "`"+strings.TrimSuffix(name, ".")) &&
				!strings.Contains(page, "."+strings.TrimSuffix(name, ".")+"[]") {
				t.Errorf("the reference does not document %s of %T", name, v)
			}
		}
	}
}

func TestGuideExampleIsValid(t *testing.T) {
	_, rest, ok := strings.Cut(readPage(t, "guides/dra.md"), "    apiVersion: cilium.io/v2alpha1\n")
	example, _, ok2 := strings.Cut(rest, "\n\n###")
	if !ok || !ok2 {
		t.Fatal("the page has no example")
	}
	var text strings.Builder
	text.WriteString("apiVersion: cilium.io/v2alpha1\n")
	for line := range strings.Lines(example + "\n") {
		text.WriteString(strings.TrimPrefix(line, "    "))
	}
	c := &v2alpha1.CiliumNetworkDriverNodeConfig{}
	if err := yaml.UnmarshalStrict([]byte(text.String()), c); err != nil {
		t.Fatalf("%v in\n%s", err, text.String())
	}
	if err := c.Spec.ValidateFor(c.Name); err != nil {
		t.Error(err)
	}
}
