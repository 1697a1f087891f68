// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package lint_test

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/weftnet/weft/internal/cli/input"
	"github.com/weftnet/weft/internal/cli/lint"
	"github.com/weftnet/weft/internal/rule"
)

const (
	repoNAD = "apiVersion: k8s.cni.cncf.io/v1\nkind: NetworkAttachmentDefinition\nmetadata:\n  name: iot\nspec:\n" +
		`  config: '{"cniVersion":"1.0.0","type":"macvlan","master":"eth1","mtu":1500,"ipam":{"type":"dhcp"}}'` + "\n"
	repoPod     = "apiVersion: v1\nkind: Pod\nmetadata:\n  name: web\n  annotations:\n    k8s.v1.cni.cncf.io/networks: iot\n"
	repoValues  = "podAnnotations:\n  k8s.v1.cni.cncf.io/networks: iot\n"
	repoRelease = "apiVersion: helm.toolkit.fluxcd.io/v2\nkind: HelmRelease\nspec:\n  values:\n    podAnnotations: {k8s.v1.cni.cncf.io/networks: iot}\n"
)

// tree holds the contents of files by path.
type tree map[string]string

// lint runs lint -R on a path of the tree.
func (files tree) lint(t *testing.T, path string, ignore ...rule.ID) *lint.Report {
	t.Helper()
	t.Chdir(t.TempDir())
	for name, text := range files {
		os.MkdirAll(filepath.Dir(name), 0o700)
		if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	w, err := lint.Load(t.Context(), input.Options{Paths: []string{path}, Recursive: true}, "")
	if err != nil {
		t.Fatal(err)
	}
	return w.Lint(t.Context(), ignore...)
}

// positions lists the position and rule of each finding.
func positions(findings []lint.Finding) string {
	var all []string
	for _, f := range findings {
		all = append(all, fmt.Sprintf("%s %s", f.Source, f.Rule))
	}
	return strings.Join(all, ", ")
}

func replaced(text string, pairs ...string) string {
	return strings.NewReplacer(pairs...).Replace(text)
}

func TestOtherProgramsFilesAreSkippedUnlessNamed(t *testing.T) {
	for name, text := range (tree{
		"values.yaml":    "extra:\n  apiVersion: v1\n  kind: Secret\nipam: {mode: kubernetes}\n",
		"Chart.yaml":     "apiVersion: v2\nname: web\n",
		"patch.yaml":     "- {op: remove, path: /spec}\n",
		"config.yaml":    "key: {{ .Value }}: [\n",
		"nginx.conf":     "server { listen 80; }\n",
		"dashboard.json": `{"panels": [{"type": "graph"}]}`,
		"dhcp4.conf":     `{"Dhcp4": {"lease-database": {"type": "memfile"}}}`,
		"eslint.json":    `{"plugins": ["import"]}`,
	}) {
		if r := (tree{name: text}).lint(t, "."); len(r.Faults)+len(r.Warnings) > 0 || r.Skipped["non-manifest file"] != 1 {
			t.Errorf("%s: want it skipped, got %+v", name, r)
		}
		if r := (tree{name: text}).lint(t, name); len(r.Faults) == 0 {
			t.Errorf("%s: want a fault for the named file", name)
		}
	}
}

func TestBrokenFilesWithoutNetworksFailOnlyIfNamed(t *testing.T) {
	const pod = "apiVersion: v1\nkind: Pod\nmetadata:\n  name: "
	for name, text := range (tree{
		"namespace.yaml": pod + "web\n  namespace: {}\n",
		"script.yaml":    pod + "POD_NAME\n",
		"marker.yaml":    pod + "@@NAME@@\n",
		"words.yaml":     pod + "@@NAME@@\n  annotations: {team: técnico, key: aXcNiQ==}\n",
		"service.json":   `{"apiVersion": "v1", "kind": "Service", "spec": {"type": "NodePort", "ports": @PORTS@}}`,
		"diameter.conf":  "{{ .Values.realm }}\n# The type of transport\nPort = 3868;\n",
	}) {
		if r := (tree{name: text}).lint(t, "."); len(r.Faults) > 0 {
			t.Errorf("%s: got %s, want no fault", name, positions(r.Faults))
		}
		for _, paths := range [][]string{{name}, {name, "."}} {
			w, err := lint.Load(t.Context(), input.Options{Paths: paths, Recursive: true}, "")
			if err != nil || len(w.Lint(t.Context()).Faults) == 0 {
				t.Errorf("%q: want a fault for the named file (%v)", paths, err)
			}
		}
	}
}

func TestSummaryAddsUpManyKinds(t *testing.T) {
	files := tree{"values.yaml": "replicas: 2"}
	for i := range 24 {
		files["all.yaml"] += fmt.Sprintf("---\napiVersion: example.com/v1\nkind: Widget%d\n", i/2)
	}
	const want = "skipped 1 non-manifest file, 24 objects of 12 other kinds"
	if got := files.lint(t, ".").Summary(); !strings.HasSuffix(got, want) {
		t.Errorf("got %q, want %q at the end", got, want)
	}
}

func TestBrokenFilesFailInARepository(t *testing.T) {
	for name, text := range (tree{
		"comma.yaml":            replaced(repoNAD, `"eth1",`, `"eth1"`),
		"variable.yaml":         replaced(repoNAD, `"eth1",`, `"${NIC}"`),
		"braces.yaml":           replaced(repoNAD, `'{`, `'{{`),
		"tab.yaml":              "# from {{ .Chart }}\n" + replaced(repoNAD, "  name", "\tname", "eth1", "${NIC}"),
		"no-kind.yaml":          replaced(repoNAD, "kind:", "#", "apiVersion:", "#"),
		"only-kind.yaml":        "kind: NetworkAttachmentDefinition\nname: iot\n",
		"script.yaml":           repoPod + "spec: {containers: [{args: ['${HOME} {{ .Name }}']}]}\n",
		"pod.yaml":              replaced(repoPod, "web", "@@NAME@@"),
		"vm.yaml":               "apiVersion: kubevirt.io/v1\nkind: VirtualMachineInstance\nspec: {networks: [{multus: {networkName: iot}]}\n",
		"claim.yaml":            "apiVersion: resource.k8s.io/v1\nkind: ResourceClaim\nspec: {\n",
		"unquoted.conf":         "{name: vm, type: other}",
		"plain.conf":            `{"name":"vm","type":"other" "bridge":"br1"}`,
		"commented.conf":        "# LAN\n" + `{"name":"vm","type":"bridge"}`,
		"commented.json":        "// LAN\n" + `{"name":"vm","type":"bridge"}`,
		"plain.json":            `{"name":"vm","type":"bridge",}`,
		"empty.conflist":        "",
		"net.d/10-primary.conf": "",
	}) {
		if r := (tree{name: text}).lint(t, "."); len(r.Faults) == 0 {
			t.Errorf("%s: want a fault, got %s", name, r.Summary())
		}
	}
}

func TestUnrenderedNetworksGetOneWarning(t *testing.T) {
	helmNAD := replaced(repoNAD, "iot", "{{ .Release.Name }}")
	fluxNAD := replaced(repoNAD, "1500", "${MTU:=1500}")
	movedPod := replaced(repoPod, "iot", "network/iot")
	for name, c := range map[string]struct {
		files     tree
		templates int
		want      string
	}{
		"a HelmRelease":           {tree{"a.yaml": repoRelease}, 0, "a.yaml:5 unchecked-input"},
		"values and releases":     {tree{"a.yaml": repoValues, "b.yaml": repoRelease, "c.yaml": repoRelease}, 0, "a.yaml:2 unchecked-input"},
		"a comment":               {tree{"a.yaml": replaced(repoValues, "  ", "  # ")}, 0, ""},
		"a template without any":  {tree{"a.yaml": "{{- if .Values.on }}\napiVersion: v1\nkind: Secret\n{{- end }}\n"}, 1, ""},
		"a fragment for envsubst": {tree{"a.yaml": "apiVersion: v1\nspec: {nodeName: ${NODE}}\n"}, 1, ""},
		"a templated annotation":  {tree{"a.yaml": replaced(repoPod, "iot", "${NETWORK}")}, 1, "a.yaml:6 unchecked-input"},
		"a chart's NAD":           {tree{"a.yaml": helmNAD, "b.yaml": repoPod}, 1, "a.yaml:2 unchecked-input, b.yaml:6 unchecked-input"},
		"a NAD with a variable":   {tree{"a.yaml": fluxNAD, "b.yaml": repoPod}, 1, "a.yaml:2 unchecked-input, b.yaml:6 unchecked-input"},
		"a typo beside it":        {tree{"a.yaml": fluxNAD + "---\n" + replaced(repoPod, "iot", "ito")}, 1, "a.yaml:13 missing-network, a.yaml:2 unchecked-input"},
		"another namespace":       {tree{"a.yaml": repoNAD, "b.yaml": movedPod}, 0, "b.yaml:6 missing-network"},
		"kustomizations": {
			tree{"a/kustomization.yaml": "namespace: network", "a/a.yaml": repoNAD, "b/kustomization.yaml": "", "b/b.yaml": movedPod},
			0, "a/kustomization.yaml:1 unchecked-input, b/b.yaml:6 unchecked-input",
		},
	} {
		r := c.files.lint(t, ".")
		if positions(slices.Concat(r.Faults, r.Warnings)) != c.want || r.Skipped["unrendered template"] != c.templates {
			t.Errorf("%s: want %q and %d templates, got %+v", name, c.want, c.templates, r)
		}
	}
}

func TestEverySkippedDefinitionIsNamed(t *testing.T) {
	object := func(kind, annotations, spec string) string {
		return fmt.Sprintf("apiVersion: %s\nmetadata:\n  name: a\n  labels: {cluster: '${CLUSTER}'}\n  annotations: {%s}\nspec: {%s}\n", kind, annotations, spec)
	}
	claim := func(driver string) string {
		return object("resource.k8s.io/v1\nkind: ResourceClaim", "", "devices: {config: [{opaque: {driver: "+driver+", parameters: {}}}]}")
	}
	files := tree{
		"a-service.yaml":  object("v1\nkind: Service", "k8s.v1.cni.cncf.io/service-network: iot, weftnet.github.io/selector: app in mqtt", ""),
		"b-selector.yaml": object("v1\nkind: Service", "weftnet.github.io/selector: app=mqtt", ""),
		"c-policy.yaml":   object("k8s.cni.cncf.io/v1beta1\nkind: MultiNetworkPolicy", "k8s.v1.cni.cncf.io/policy-for: iot", "ingress: [{from: [{ipBlock: {cidr: x}}]}]"),
		"d-address.yaml":  object("k8s.cni.cncf.io/v1alpha1\nkind: IPAMClaim", "", ""),
		"e-claim.yaml":    claim("networkdriver.cilium.io"),
		"f-release.yaml":  replaced(repoRelease, "/networks", "/service-network"),
		"gpu.yaml":        claim("gpu.example.com"),
		"plain.yaml":      object("v1\nkind: Service", "", ""),
	}

	r := files.lint(t, ".")
	var out strings.Builder
	if err := r.WriteTable(&out); err != nil || len(r.Faults) > 0 || len(r.Warnings) != 1 {
		t.Fatalf("want one warning, got %v:\n%s", err, &out)
	}

	var got []string
	for line := range strings.Lines(out.String()) {
		position, _, _ := strings.Cut(line, ": ")
		got = append(got, position)
	}
	want := []string{"a-service.yaml:6", "b-selector.yaml:6", "c-policy.yaml:6", "d-address.yaml:2", "e-claim.yaml:7", "f-release.yaml:5"}
	slices.Sort(got)
	if !slices.Equal(got, want) {
		t.Errorf("want a line for each of %q, got:\n%s", want, &out)
	}
}

func TestOnlyAWholeWordInATemplateExcusesAMissingNetwork(t *testing.T) {
	const nad = "apiVersion: k8s.cni.cncf.io/v1\nkind: NetworkAttachmentDefinition\n" + `spec: {config: '{"type": "macvlan", "master": "${NIC}"}'}` + "\nmetadata:\n  "
	for name, faults := range map[string]string{
		"name: iot\n":               "pod.yaml:6 missing-network", // although macvlan ends with lan
		"name: lan2\n":              "pod.yaml:6 missing-network",
		"name: lan\n":               "",
		"name: lan":                 "",
		`"name": "${NETWORK:-lan}"`: "",
	} {
		r := tree{"nad.yaml": nad + name, "pod.yaml": replaced(repoPod, "iot", "lan")}.lint(t, ".")
		if got := positions(r.Faults); got != faults {
			t.Errorf("%q: got the faults %q, want %q", name, got, faults)
		}
	}
}

func TestAPatchKeepsTheWarningsOfItsBase(t *testing.T) {
	const vmPatch = "{apiVersion: kubevirt.io/v1, kind: VirtualMachine, metadata: {name: a}, spec: {runStrategy: Always, template: {}}}"
	const patch = "{apiVersion: apps/v1, kind: Deployment, metadata: {name: d}, spec: {template: {spec: {containers: [{name: a, image: b}]}}}}"
	static := macvlan("lan", "static", "")
	for name, c := range map[string]struct {
		base, overlay string
		id            rule.ID
		warns         bool
	}{
		"no address":                   {static + deploymentDoc("", ""), patch, rule.NoAddress, true},
		"a VM on macvlan":              {nadDoc("lan", `"type":"macvlan"`) + vmDoc("name: a", "lan", "bridge: {}"), vmPatch, rule.UnusableVMBinding, true},
		"the overlay adds the address": {static + deploymentDoc("", ""), deploymentDoc("", `,"ips":["192.0.2.9/24"]`), rule.NoAddress, false},
		"the overlay has another NAD":  {macvlan("lan", "dhcp", "") + deploymentDoc("", ""), static + "---\n" + patch, rule.NoAddress, false},
	} {
		r := tree{"base/all.yaml": c.base, "overlay/patch.yaml": c.overlay}.lint(t, ".")
		if got := positions(r.Warnings); strings.Contains(got, string(c.id)) != c.warns || len(r.Faults) > 0 {
			t.Errorf("%s: got the warnings %q and the faults %v, want %s: %t", name, got, r.Faults, c.id, c.warns)
		}
	}
}

func TestAnOperatorMayCreateANetwork(t *testing.T) {
	const sriov, missing = "apiVersion: sriovnetwork.openshift.io/v1, kind: SriovNetwork, ", "pod.yaml:6 missing-network"
	for object, faults := range map[string]string{
		sriov + "metadata: {name: iot, namespace: operator}, spec: {networkNamespace: default}": "",
		"apiVersion: k8s.ovn.org/v1, kind: ClusterUserDefinedNetwork, metadata: {name: iot}":    "",
		sriov + "metadata: {name: iot, namespace: operator}":                                    missing,
		sriov + "metadata: {name: iot2}":                                                        missing,
	} {
		r := tree{"network.yaml": "{" + object + "}", "pod.yaml": repoPod}.lint(t, ".")
		if got := positions(r.Faults); got != faults || faults == "" && positions(r.Warnings) != "pod.yaml:6 unchecked-input" {
			t.Errorf("%s: got the faults %q and the warnings %v, want %q or else one warning", object, got, r.Warnings, faults)
		}
	}
}
