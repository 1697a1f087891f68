// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package assign_test

import (
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/weftnet/weft/api/v2alpha1"
	"github.com/weftnet/weft/internal/operator/nodeconfig/assign"
)

func spec(pool string) v2alpha1.CiliumNetworkDriverNodeConfigSpec {
	return v2alpha1.CiliumNetworkDriverNodeConfigSpec{Pools: []v2alpha1.DevicePool{{Name: pool, Filter: &v2alpha1.DeviceFilter{}}}}
}

func config(pool string, labels, annotations map[string]string) *v2alpha1.CiliumNetworkDriverNodeConfig {
	return &v2alpha1.CiliumNetworkDriverNodeConfig{
		Name: "n1", Labels: labels, Annotations: annotations,
		Spec: spec(pool),
	}
}

func TestPlan(t *testing.T) {
	ours := map[string]string{assign.ManagedBy: assign.Manager}
	by := func(name string) map[string]string { return map[string]string{assign.Cluster: name} }
	adopted := map[string]string{assign.Cluster: "a", assign.Adopted: `{"pools":[{"name":"hand","filter":{}}]}`}
	governed := assign.Decision{Node: "n1", Exists: true, State: assign.Governed, Config: "a"}
	unselected := assign.Decision{Node: "n1", State: assign.Unselected}

	for _, c := range []struct {
		name        string
		decision    assign.Decision
		existing    *v2alpha1.CiliumNetworkDriverNodeConfig
		do          assign.Do
		pool        string
		annotations map[string]string
		adopts      bool
	}{
		{name: "made", decision: governed, do: assign.Apply, pool: "new", annotations: by("a")},
		{name: "right already", decision: governed, existing: config("new", ours, by("a")), do: assign.Nothing},
		{name: "edited by hand", decision: governed, existing: config("edited", ours, by("a")), do: assign.Apply, pool: "new", annotations: by("a")},
		{name: "taken from another", decision: governed, existing: config("new", ours, by("b")), do: assign.Apply, pool: "new", annotations: by("a")},
		{
			name: "adopted", decision: governed, existing: config("hand", nil, nil), do: assign.Apply, pool: "new", annotations: by("a"), adopts: true,
		},
		{name: "managed by another tool", decision: governed, existing: config("hand", map[string]string{assign.ManagedBy: "Helm"}, nil), do: assign.Apply, pool: "new", annotations: by("a"), adopts: true},
		{name: "adopted stays kept", decision: governed, existing: config("edited", ours, adopted), do: assign.Apply, pool: "new", annotations: adopted},
		{name: "another tool has replaced the label", decision: governed, existing: config("new", map[string]string{assign.ManagedBy: "Helm"}, adopted), do: assign.Apply, pool: "new", annotations: adopted},
		{name: "the label is gone", decision: governed, existing: config("new", nil, adopted), do: assign.Apply, pool: "new", annotations: adopted},
		{name: "only the adopted annotation remains", decision: governed, existing: config("new", nil, map[string]string{assign.Adopted: adopted[assign.Adopted]}), do: assign.Apply, pool: "new", annotations: adopted},
		{name: "put back without the label", decision: unselected, existing: config("new", nil, adopted), do: assign.Restore, pool: "hand", annotations: map[string]string{}},
		{name: "frozen", decision: assign.Decision{Node: "n1", State: assign.Frozen, Config: "a"}, existing: config("old", ours, by("a")), do: assign.Nothing},
		{name: "no longer selected", decision: unselected, existing: config("new", ours, by("a")), do: assign.Delete},
		{name: "no longer selected, and another tool owns the label", decision: unselected, existing: config("new", map[string]string{assign.ManagedBy: "Helm"}, by("a")), do: assign.Delete},
		{name: "the label alone", decision: unselected, existing: config("hand", ours, nil), do: assign.Nothing},
		{name: "put back", decision: unselected, existing: config("new", ours, adopted), do: assign.Restore, pool: "hand", annotations: map[string]string{}},
		{name: "by hand", decision: unselected, existing: config("hand", nil, nil), do: assign.Nothing},
		{name: "none", decision: unselected, do: assign.Nothing},
	} {
		t.Run(c.name, func(t *testing.T) {
			fresh := spec("new")
			step, err := assign.Plan(c.decision, &fresh, c.existing)
			if err != nil {
				t.Fatal(err)
			}
			if step.Adopts != c.adopts {
				t.Errorf("adopts: %t", step.Adopts)
			}
			if step.Do != c.do || step.Why == "" {
				t.Fatalf("step is %s (%s), not %s", step.Do, step.Why, c.do)
			}

			if c.pool == "" {
				return
			}
			if diff := cmp.Diff(spec(c.pool), step.Want.Spec); diff != "" {
				t.Errorf("spec (-want +got):\n%s", diff)
			}
			if diff := cmp.Diff(c.annotations, step.Want.Annotations); diff != "" {
				t.Errorf("annotations (-want +got):\n%s", diff)
			}
			if step.Want.Name != "n1" || step.Want.Kind != v2alpha1.NodeConfigKind {
				t.Errorf("object is %s %s", step.Want.Kind, step.Want.Name)
			}
			if got := assign.Owner(step.Want); (got == "a") != (c.do == assign.Apply) {
				t.Errorf("owner is %q", got)
			}
		})
	}
}

// TestBroken checks that a corrupt Adopted annotation leaves the object unchanged.
func TestBroken(t *testing.T) {
	existing := config("new", map[string]string{assign.ManagedBy: assign.Manager}, map[string]string{assign.Cluster: "a", assign.Adopted: "{"})
	_, err := assign.Plan(assign.Decision{Node: "n1", State: assign.Unselected}, nil, existing)
	if err == nil || !strings.Contains(err.Error(), assign.Adopted+" of n1") {
		t.Fatalf("error is %v", err)
	}
}

// TestOver checks that known fields are replaced and unknown fields are kept.
func TestOver(t *testing.T) {
	parse := func(text string) assign.Spec {
		raw, err := assign.ParseAdopted(text)
		if err != nil {
			t.Fatal(err)
		}
		return raw
	}
	for _, c := range []struct{ name, stored, other, want string }{
		{"known alone", `{"driverName":"a","pools":[{"name":"x"}]}`, `{"pools":[{"name":"y"}]}`, `{"pools":[{"name":"y"}]}`},
		{"a field", `{"frob":{"n":12345678901234567,"deep":[1]},"pools":[{"name":"x"}]}`, `{"pools":[{"name":"y"}]}`, `{"frob":{"n":12345678901234567,"deep":[1]},"pools":[{"name":"y"}]}`},
		{
			"a manager", `{"deviceManagerConfigs":{"macvlan":{"enabled":true},"dummy":{"enabled":true,"count":3,"prefix":"d"}}}`,
			`{"deviceManagerConfigs":{"dummy":{"enabled":true}}}`, `{"deviceManagerConfigs":{"macvlan":{"enabled":true},"dummy":{"enabled":true,"prefix":"d"}}}`,
		},
		{"an object left with only unknown fields", `{"deviceManagerConfigs":{"macvlan":{"enabled":true},"dummy":{"enabled":true}}}`, `{}`, `{"deviceManagerConfigs":{"macvlan":{"enabled":true}}}`},
		{"an object of which nothing is left", `{"deviceManagerConfigs":{"dummy":{"enabled":true}}}`, `{}`, `{}`},
		{"in lists", `{"pools":[{"name":"x","frob":1}]}`, `{"pools":[{"name":"x"}]}`, `{"pools":[{"name":"x"}]}`},
		{"the other one has it, too", `{"frob":1}`, `{"frob":2,"pools":[{"name":"x","frob":3}]}`, `{"frob":2,"pools":[{"name":"x","frob":3}]}`},
		{"nothing was there", `{}`, `{"driverName":"a"}`, `{"driverName":"a"}`},
	} {
		got, err := assign.Overlay(parse(c.stored), parse(c.other))
		if err != nil {
			t.Errorf("%s: got the error %v, want none", c.name, err)
		}
		if diff := cmp.Diff(parse(c.want), got); diff != "" {
			t.Errorf("%s (-want +got):\n%s", c.name, diff)
		}
	}
}
