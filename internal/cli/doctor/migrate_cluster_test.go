// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package doctor

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	"sigs.k8s.io/yaml"

	"github.com/weftnet/weft/internal/kube/rest"
)

// serveObjects returns a client of an API server that has the objects, given as YAML. It refuses writes.
func serveObjects(t *testing.T, documents ...string) *rest.Client {
	t.Helper()
	byPlural := map[string][]rest.Object{}
	for _, text := range documents {
		var o rest.Object
		if err := yaml.Unmarshal([]byte(text), &o); err != nil {
			t.Fatal(err)
		}
		plural := strings.Replace(strings.ToLower(o.Kind), "networkattachment", "network-attachment-", 1) + "s"
		byPlural[plural] = append(byPlural[plural], o)
	}
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		parent, last := path.Base(path.Dir(r.URL.Path)), path.Base(r.URL.Path)
		switch i := slices.IndexFunc(byPlural[parent], func(o rest.Object) bool { return o.Meta.Name == last }); {
		case last == "selfsubjectaccessreviews":
			fmt.Fprint(w, `{"status":{"allowed":true}}`)
		case r.Method != http.MethodGet:
			t.Errorf("doctor sent %s %s", r.Method, r.URL)
		case i >= 0:
			fmt.Fprintf(w, "%s", byPlural[parent][i].Raw)
		case parent == "configmaps" || parent == "helmchartconfigs":
			w.WriteHeader(http.StatusNotFound)
			fmt.Fprint(w, `{"kind":"Status","code":404,"reason":"NotFound","details":{"name":"`+last+`"}}`)
		default:
			var items []string
			for _, o := range byPlural[last] {
				if r.URL.Query().Get("labelSelector") == "" || len(o.Meta.Labels) > 0 {
					items = append(items, string(o.Raw))
				}
			}
			fmt.Fprint(w, `{"kind":"List","items":[`+strings.Join(items, ",")+`]}`)
		}
	}))
	t.Cleanup(server.Close)
	client := rest.New(&rest.Config{Server: &url.URL{Scheme: "http", Host: server.Listener.Addr().String()}})
	t.Cleanup(client.Close)
	return client
}

const readyNode = `{kind: Node, metadata: {name: n1, labels: {a: b}}, status: {conditions: [{type: Ready, status: "True"}],
  nodeInfo: {kubeletVersion: v1.34.1, osImage: Linux, containerRuntimeVersion: "containerd://2.1.0"}}}`

// installation returns a node and the named groups of testdata/multus.yaml, with pairs of texts replaced.
func installation(t *testing.T, groups string, replace ...string) []string {
	t.Helper()
	var all map[string][]json.RawMessage
	text, err := os.ReadFile("testdata/multus.yaml")
	if err == nil {
		err = yaml.Unmarshal([]byte(strings.NewReplacer(replace...).Replace(string(text))), &all)
	}
	if err != nil {
		t.Fatal(err)
	}
	documents := []string{strings.NewReplacer(replace...).Replace(readyNode)}
	for name := range strings.FieldsSeq(groups) {
		for _, raw := range all[name] {
			documents = append(documents, string(raw))
		}
	}
	return documents
}

func migrateCluster(t *testing.T, node string, documents []string) *Report {
	t.Helper()
	report, err := MigrateCluster(t.Context(), serveObjects(t, documents...), node)
	if err != nil {
		t.Fatal(err)
	}
	return report
}

// writtenValues runs the first step in a shell, and returns the file as JSON.
func writtenValues(t *testing.T, report *Report) string {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), "sh", "-ec", report.Steps[0].Commands[0])
	cmd.Dir = t.TempDir()
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	text, err := os.ReadFile(filepath.Join(cmd.Dir, "weft-values.yaml"))
	if err == nil {
		text, err = yaml.YAMLToJSON(text)
	}
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

func TestMigrationSteps(t *testing.T) {
	const (
		name     = `confName: 00-multus.conflist.weft.conflist`
		plain    = `agent: {config: {cni: {` + name + `}}}`
		isolated = `agent: {config: {cni: {` + name + `, namespaceIsolation: true, globalNamespaces: "a,b"}}}, referencePlugins: {enabled: true}`
		setting  = `"logToStderr": true`
	)
	k3s := []string{"v1.34.1", "v1.34.1+k3s1"}
	for title, c := range map[string]struct {
		groups   string
		replace  []string
		values   string   // the inside of a YAML mapping; empty if they do not matter
		steps    []string // parts of the printed text; "!" marks one that must be absent
		findings []string
	}{
		"thick manifest": {
			groups: "thick workload", values: plain,
			steps: []string{
				"kubectl -n kube-system delete daemonset kube-multus-ds",
				"Never run kubectl delete -f", `"maxUnavailable":3`, "!rm -f", "!cp weft-cni",
			},
			findings: []string{"ok networks: Weft accepts 1 of 1", "ok pods: Weft accepts 1 of 1"},
		},
		"thick settings": {
			groups: "thick workload",
			replace: []string{
				setting, `"NamespaceIsolation": true, "readinessIndicatorFile": "/host/run/ready", "logFile": "/tmp/log", "multusMasterCNI": "10-a.conflist"`,
				"{path: /var/lib/cni/multus}", "{path: /data/multus}",
			},
			values: `agent: {config: {cni: {` + name + `, namespaceIsolation: true, readinessindicatorfile: /run/ready, cniDir: /data/multus,
				primaryConf: /etc/cni/net.d/10-a.conflist}}}`,
			steps:    []string{"with namespaceIsolation, add the network's namespace to the Helm value"},
			findings: []string{"fault pods: pod shop/web", "ok pods: Weft accepts 0 of 1", "info multus settings: logFile is not carried over"},
		},
		"k3s": {
			groups: "k3s addOns helmChart", replace: k3s, values: "platform: k3s, " + isolated,
			steps: []string{
				"patch daemonset multus ", "kind: HelmChartConfig", "failurePolicy: retry", "daemonSet: false",
				"--conf-dir /var/lib/rancher/k3s/agent/etc/cni/net.d", "!rm -f", "!uninstall multus",
			},
			findings: []string{
				"info multus chart: supplies whereabouts",
				"info multus chart: supplies the DHCP daemon", "info multus chart: also installs CNI plugins",
			},
		},
		"k3s with an old chart and its own directories": {
			groups: "k3s helmChart", replace: slices.Concat(k3s, []string{"v4.2.2", "v4.0.2", "data/cni/", "data/current/bin/"}),
			values: "platform: k3s, directories: {cniBin: /var/lib/rancher/k3s/data/current/bin}, " + isolated,
			steps:  []string{"rm -f /host/var/lib/rancher/k3s/agent/etc/cni/net.d/00-multus.conf "},
		},
		"RKE2": {
			groups: "k3s hotPlug helmChart helmChartConfig",
			replace: []string{
				"v1.34.1", "v1.34.1+rke2r1", "/var/lib/rancher/k3s/agent", "",
				"/var/lib/rancher/k3s/data/cni/", "/opt/cni/bin", "name: multus,", "name: rke2-multus,",
			},
			values: "platform: rke2, upkeep: {hotPlug: true}, " + isolated,
			steps: []string{
				"patch helmchartconfig rke2-multus ", "!failurePolicy",
				"daemonSet: false\n      dhcpDaemonSet: true", "dynamicNetworksController:\n      enabled: false",
			},
			findings: []string{"warn hot-plug: multus-dnc"},
		},
		"MicroK8s": {
			groups: "microk8s", replace: []string{"a: b", `microk8s.io/cluster: "true"`}, values: "platform: microk8s, " + plain,
			steps: []string{"rm -f /host/var/snap/microk8s/current/args/cni-network/00-multus.conf ", "Never run microk8s disable multus"},
		},
		"Talos": {
			groups: "thick", replace: []string{"osImage: Linux", "osImage: Talos (v1.11.0)"}, values: "platform: talos, referencePlugins: {enabled: true}, " + plain,
			steps: []string{"machine configuration"},
		},
		"CRI-O and Kubernetes 1.31": {
			groups: "thick", replace: []string{"containerd://2.1.0", "cri-o://1.31.0", "v1.34.1", "v1.31.0"}, values: "admissionPolicy: {enabled: false}, " + plain,
			steps: []string{"mv .multus-shim.new multus-shim"}, findings: []string{"warn kubernetes: too old for the agent's admission policy"},
		},
		"a release of only Multus": {groups: "k3s", steps: []string{"helm uninstall multus -n kube-system"}},
		"a release with the CRD":   {groups: "k3s ownedCRD", steps: []string{"delete daemonset multus", "!uninstall multus"}},
		"a release with add-ons":   {groups: "k3s addOns", steps: []string{"delete daemonset multus", "!uninstall multus"}},
		"Flux": {
			groups: "k3s", replace: []string{"&release {", "&release {helm.toolkit.fluxcd.io/name: cni, "},
			steps: []string{"!uninstall multus"}, findings: []string{"warn multus chart: the Flux HelmRelease cni"},
		},
		"a path for the shell": {
			groups: "microk8s", replace: []string{"args/cni-network", "it's; $x"},
			steps: []string{`'/var/snap/microk8s/current/it'\''s; $x'`},
		},
		"unreadable settings": {groups: "thick", replace: []string{"key: json", "key: other"}, findings: []string{"warn multus settings: has no key other"}},
		"an invalid setting": {
			groups: "thick", replace: []string{setting, `"namespaceIsolation": "yes"`},
			findings: []string{"fault multus settings: namespaceIsolation"},
		},
		"a NAD as the primary": {
			groups: "thick", replace: []string{setting, `"clusterNetwork": "pods"`},
			findings: []string{"fault multus settings: the primary network is pods"},
		},
		"a renamed primary": {
			groups: "k3s", replace: []string{"--namespace-isolation", "--rename-conf-file"},
			findings: []string{"fault multus settings: --rename-conf-file"},
		},
		"a cache in the container": {
			groups: "thick", replace: []string{"hostPath: {path: /var/lib/cni/multus}", "emptyDir: {}"}, findings: []string{"warn multus settings: cniDir"},
		},
		"a file of the user's": {
			groups: "microk8s", replace: []string{"file=auto", "file=/tmp/70-multus.conf"}, steps: []string{"cni-network/70-multus.conf", "!Ready=false"},
			findings: []string{"warn multus settings: not in a ConfigMap", "warn multus settings: sorts after Weft's file"},
		},
		"a tenant's hot-plug controller": {
			groups: "thick hotPlug", replace: []string{"multus-dnc, namespace: kube-system", "multus-dnc, namespace: shop"},
			values: plain, findings: []string{"warn hot-plug: shop/multus-dnc"},
		},
		"a tenant's imitation":  {groups: "k3s thick", values: plain},
		"two Multus DaemonSets": {groups: "k3s microk8s", steps: []string{"!kubectl"}, findings: []string{"fault multus: several DaemonSets"}},
		"only add-ons":          {groups: "addOns", steps: []string{"!kubectl"}, findings: []string{"info multus: no DaemonSet runs Multus"}},
		"OpenShift": {
			groups: "thick", replace: []string{"a: b", "node.openshift.io/os_id: rhcos"}, steps: []string{"!kubectl"}, findings: []string{"fault platform: OpenShift"},
		},
	} {
		t.Run(title, func(t *testing.T) {
			report := migrateCluster(t, "", installation(t, c.groups, c.replace...))
			expect(t, report, c.findings...)
			var text strings.Builder
			if err := report.WriteTable(&text); err != nil {
				t.Fatal(err)
			}
			for _, part := range c.steps {
				if wanted, absent := strings.CutPrefix(part, "!"); strings.Contains(text.String(), wanted) == absent {
					t.Errorf("want %q in:\n%s", part, &text)
				}
			}
			for _, step := range report.Steps {
				if out, err := exec.CommandContext(t.Context(), "sh", "-nc", strings.Join(step.Commands, "\n")).CombinedOutput(); err != nil {
					t.Errorf("step %s is not a valid script: %s", step.ID, out)
				}
			}
			if want, err := yaml.YAMLToJSON([]byte("{" + c.values + "}")); c.values != "" && writtenValues(t, report) != string(want) {
				t.Errorf("got the values\n%s, want\n%s (%v)", writtenValues(t, report), want, err)
			}
		})
	}
}

func TestClusterCheckKnowsMultus(t *testing.T) {
	for _, c := range []struct {
		documents, findings []string
	}{
		{installation(t, "k3s addOns"), []string{"warn multus: DaemonSet kube-system/multus: "}},
		{installation(t, "addOns"), nil},
		{installation(t, "thick", "namespace: kube-system", "namespace: openshift-multus"), []string{"fault platform: OpenShift"}},
	} {
		report, err := Cluster(t.Context(), serveObjects(t, c.documents...))
		if err != nil {
			t.Fatal(err)
		}
		expect(t, report, c.findings...)
	}
}

// agentPod returns a ready agent on n1.
func agentPod(chart, env, report string) string {
	return fmt.Sprintf(`{kind: Pod, spec: {nodeName: n1, containers: [{env: [%s]}]}, status: {conditions: [{type: Ready, status: "True"}]},
  metadata: {name: agent, namespace: kube-system, labels: {a: b}, annotations: {%s: %q, weftnet.github.io/node-report: '{%s}'}}}`,
		env, chartVersionAnnotation, chart, report)
}

func TestTakeOverWaitsForTheConflist(t *testing.T) {
	const published = `"conflist": "/etc/cni/net.d/00-multus.conflist.weft.conflist", "problems": ["Multus comes first"]`
	for report, findings := range map[string][]string{
		`"problems": ["starting", "b"]`:       {"fault take-over: has not written its conflist yet: starting"},
		published:                             {"ok take-over: Multus can be stopped"},
		published + `, "plugins": ["bridge"]`: {"warn plugins: plugin macvlan"},
		`"conflist": "/etc/00-weft.conflist"`: {"warn multus runs: 00-weft.conflist"},
	} {
		expect(t, migrateCluster(t, "n1", append(installation(t, "thick workload"), agentPod("", "", report))), findings...)
	}
	expect(t, migrateCluster(t, "n1", installation(t, "thick")), "fault take-over: no weft-agent pod")
	if _, err := MigrateCluster(t.Context(), serveObjects(t, readyNode), "n2"); err == nil {
		t.Error("an unknown node is accepted")
	}
}

// Step 2 keeps the DaemonSet's own affinity, can be repeated, and is undone exactly.
func TestMultusSwitch(t *testing.T) {
	const (
		off      = `{key: multus, operator: NotIn, values: ["off"]}`
		required = `nodeAffinity: {requiredDuringSchedulingIgnoredDuringExecution: {nodeSelectorTerms: [%s]}}`
	)
	parse := func(text string) (a *corev1.Affinity) {
		if err := yaml.UnmarshalStrict([]byte(text), &a); err != nil {
			t.Fatal(err)
		}
		return a
	}
	only := fmt.Sprintf(required, "{matchExpressions: ["+off+"]}")
	two := fmt.Sprintf(required, "{matchExpressions: [{key: a}%[1]s]}, {matchExpressions: [{key: b}%[1]s]}")
	for before, after := range map[string]string{
		"null":                only,
		"podAntiAffinity: {}": "podAntiAffinity: {}\n" + only,
		fmt.Sprintf(two, ""):  fmt.Sprintf(two, ", "+off),
	} {
		original, want := parse(before), parse(after)
		if got := withSwitch(withSwitch(original)); !reflect.DeepEqual(got, want) {
			t.Errorf("%s: got %v, want %v", before, got, want)
		}
		if got := withoutSwitch(want); !reflect.DeepEqual(got, parse(before)) {
			t.Errorf("%s: the rollback leaves %v", before, got)
		}
	}
}

func TestGuideNamesTheConflist(t *testing.T) {
	page, err := os.ReadFile("../../../docs/migrate/multus.md")
	if !strings.Contains(string(page), "confName="+migrationConfName+"`") {
		t.Errorf("the guide does not name %s (%v)", migrationConfName, err)
	}
}
