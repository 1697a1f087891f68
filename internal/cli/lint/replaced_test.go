// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package lint_test

import (
	"slices"
	"testing"

	"github.com/weftnet/weft/internal/cli/lint"
	"github.com/weftnet/weft/internal/rule"
)

// In each repository, b.yaml replaces the object of a.yaml. None has a fault, because b.yaml may be a patch.
func TestReplacedDefinitionsAreChecked(t *testing.T) {
	const replicas = "apiVersion: apps/v1\nkind: Deployment\nmetadata: {name: web}\nspec: {replicas: 3}\n"
	web := func(networks string) string {
		return "apiVersion: apps/v1\nkind: Deployment\nmetadata:\n  name: web\nspec:\n  template:\n    metadata:\n      annotations:\n        " +
			networksKey + ": " + networks + "\n"
	}
	ignoring := func(manifest, id string) string {
		return replaced(manifest, "\nmetadata:\n", "\nmetadata:\n  annotations: {"+rule.IgnoreAnnotation+": "+id+"}\n")
	}
	ranged := func(subnet string) string {
		return replaced(repoNAD, `"type":"dhcp"`, `"type":"weft-ipam","range":"`+subnet+`"`, `"mtu":1500`, `"capabilities":{"ips":true}`)
	}
	noComma := replaced(repoNAD, `"eth1",`, `"eth1"`)

	for name, c := range map[string]struct {
		files  tree
		ignore rule.ID
		want   string
	}{
		"healthy copies": {files: tree{"a.yaml": repoNAD, "b.yaml": repoNAD}},
		"a broken NAD":   {files: tree{"a.yaml": noComma, "b.yaml": repoNAD}, want: "a.yaml:6 questionable-network"},
		"the middle one": {files: tree{"a.yaml": repoNAD, "a2.yaml": noComma, "b.yaml": repoNAD}, want: "a2.yaml:6 questionable-network"},
		"a misspelt key": {files: tree{"a.yaml": replaced(repoNAD, "master", "mastre"), "b.yaml": repoNAD}, want: "a.yaml:6 unknown-key"},
		"a patched range": {
			files: tree{"a.yaml": ranged("CHANGE-ME"), "b.yaml": ranged("192.0.2.0/24")}, want: "a.yaml:6 questionable-network",
		},
		"a placeholder": {
			files: tree{"a.yaml": "apiVersion: k8s.cni.cncf.io/v1\nkind: NetworkAttachmentDefinition\nmetadata: {name: iot}\nspec: {config: TODO}\n", "b.yaml": repoNAD},
		},
		"a broken annotation": {
			files: tree{"a.yaml": web(`'[{"name": "iot" "interface": "a"}]'`), "b.yaml": replicas, "n.yaml": repoNAD}, want: "a.yaml:9 questionable-annotation",
		},
		"a network that the overlay removes": {files: tree{"a.yaml": web("iot"), "b.yaml": web("null")}, want: "a.yaml:9 questionable-annotation"},
		"hostNetwork": {
			files: tree{"a.yaml": web("iot") + "    spec: {hostNetwork: true}\n", "b.yaml": replicas}, want: "a.yaml:9 host-network",
		},
		"an address of another cluster's range": {
			files: tree{"a.yaml": web(`'[{"name": "iot", "ips": ["198.51.100.7/24"]}]'`), "b.yaml": replicas, "n.yaml": ranged("192.0.2.0/24")},
		},
		"--ignore with the fault's rule":   {files: tree{"a.yaml": web("iot"), "b.yaml": replicas}, ignore: rule.MissingNetwork},
		"--ignore with the warning's rule": {files: tree{"a.yaml": noComma, "b.yaml": repoNAD}, ignore: rule.QuestionableNetwork},
		"its own annotation":               {files: tree{"a.yaml": ignoring(web("iot"), "missing-network"), "b.yaml": replicas}},
		"the other's annotation": {
			files: tree{"a.yaml": noComma, "b.yaml": ignoring(repoNAD, "questionable-network")}, want: "a.yaml:6 questionable-network",
		},
	} {
		r := c.files.lint(t, ".", c.ignore)
		warnings := slices.DeleteFunc(r.Warnings, func(f lint.Finding) bool { return f.Rule == rule.DuplicateObject })
		if len(r.Faults) > 0 || positions(warnings) != c.want {
			t.Errorf("%s: got the faults %q and the warnings %q, want only the warnings %q", name, r.Faults, warnings, c.want)
		}
	}
}

func TestOnlyAWorkloadWithNetworksIsADuplicate(t *testing.T) {
	patch := "apiVersion: v1\nkind: Pod\nmetadata: {name: web, labels: {site: prod}}\n"
	for second, want := range map[string]string{patch: "", repoPod: "b.yaml:1 duplicate-object"} {
		if got := positions(tree{"a.yaml": repoPod, "b.yaml": second, "n.yaml": repoNAD}.lint(t, ".").Warnings); got != want {
			t.Errorf("got %q, want %q for:\n%s", got, want, second)
		}
	}
	if got := findings(t, repoNAD+"---\n"+repoPod+"---\n"+patch); len(got) != 1 || got[0].Rule != rule.DuplicateObject {
		t.Errorf("without -R, got %q, want duplicate-object", got)
	}
}

func TestTheLastDefinitionStillFails(t *testing.T) {
	r := tree{"a.yaml": repoNAD, "b.yaml": replaced(repoNAD, `"eth1",`, `"eth1"`)}.lint(t, ".")
	if got, want := positions(r.Faults), "b.yaml:6 invalid-network"; got != want {
		t.Errorf("got the faults %q, want %q", got, want)
	}
}
