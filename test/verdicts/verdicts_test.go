// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

// Package verdicts_test runs the same objects through everything that validates them.
package verdicts_test

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/assert"
	admissionv1 "k8s.io/api/admission/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"sigs.k8s.io/yaml"

	"github.com/weftnet/weft/internal/cli/cluster"
	"github.com/weftnet/weft/internal/cli/doctor"
	"github.com/weftnet/weft/internal/cli/explain"
	"github.com/weftnet/weft/internal/cli/input"
	"github.com/weftnet/weft/internal/cli/lint"
	"github.com/weftnet/weft/internal/cni/netconf"
	"github.com/weftnet/weft/internal/cni/plan"
	"github.com/weftnet/weft/internal/cni/planner"
	"github.com/weftnet/weft/internal/cni/planner/cached"
	"github.com/weftnet/weft/internal/cni/protocol"
	"github.com/weftnet/weft/internal/eventually"
	"github.com/weftnet/weft/internal/kube/informers"
	"github.com/weftnet/weft/internal/kube/kubetest"
	"github.com/weftnet/weft/internal/operator/webhook"
	"github.com/weftnet/weft/internal/rule"
)

// inputs describes the pod web, its network lan and its claim. Empty fields are valid.
type inputs struct {
	config, nadAnnotations   string
	networks, podAnnotations string
	parameters, claimCount   string
	claimAnnotations         string
}

func (in inputs) documents() []string {
	or := func(s, valid string) string { return map[bool]string{true: valid, false: s}[s == ""] }
	return []string{
		fmt.Sprintf(`{apiVersion: k8s.cni.cncf.io/v1, kind: NetworkAttachmentDefinition, metadata: {name: lan, namespace: shop, annotations: {%s}}, spec: {config: '{"cniVersion":"1.0.0",%s}'}}`,
			in.nadAnnotations, or(in.config, leased(`"range":"10.1.0.0/24"`))),
		fmt.Sprintf(`{apiVersion: v1, kind: Pod, metadata: {name: web, namespace: shop, annotations: {k8s.v1.cni.cncf.io/networks: '%s', %s}}, spec: {nodeName: n1, resourceClaims: [{name: nic, resourceClaimName: nic}]}}`,
			or(in.networks, "lan"), in.podAnnotations),
		fmt.Sprintf(`{apiVersion: resource.k8s.io/v1, kind: ResourceClaim, metadata: {name: nic, namespace: shop, annotations: {%s}}, spec: {devices: {requests: [{name: a, exactly: {deviceClassName: vf, count: %s}}], config: [{opaque: {driver: networkdriver.cilium.io, parameters: {%s}}}]}}}`,
			in.claimAnnotations, or(in.claimCount, "1"), in.parameters),
		`{apiVersion: cilium.io/v2alpha1, kind: CiliumNetworkDriverNodeConfig, metadata: {name: n1}, spec: {}}`,
	}
}

func leased(keys string) string {
	return `"type":"macvlan","master":"eth1","ipam":{"type":"weft-ipam",` + keys + `}`
}

func TestEveryCheckerGivesTheSameVerdict(t *testing.T) {
	const hostLocal = `"type":"macvlan","master":"eth1","ipam":{"type":"host-local","subnet":"10.1.0.0/24"}`
	ignore := func(id rule.ID) string { return rule.IgnoreAnnotation + ": " + string(id) }
	for name, test := range map[string]struct {
		inputs
		want rule.ID
		// joint is set if the mistake shows only in two objects together, which the webhook does not see.
		joint bool
	}{
		"valid":                       {},
		"a range in a flat file":      {inputs: inputs{config: `"type":"macvlan","ipam":{"type":"whereabouts","configuration_path":"/etc/x.conf"}`}},
		"a /33 range":                 {inputs: inputs{config: leased(`"range":"10.1.0.0/33"`)}, want: rule.InvalidIPAM},
		"a limit beside ipam":         {inputs: inputs{config: `"exclude":["10.1.0.1"],` + leased(`"range":"10.1.0.0/24"`)}, want: rule.InvalidIPAM},
		"a plugin without a type":     {inputs: inputs{config: `"plugins":[{}]`}, want: rule.InvalidNetwork},
		"an unknown restriction":      {inputs: inputs{nadAnnotations: "weftnet.github.io/forbidden-requests: x"}, want: rule.InvalidNetwork},
		"a gateway outside the range": {inputs: inputs{config: leased(`"range":"10.1.0.0/24","gateway":"10.2.0.1"`)}, want: rule.QuestionableIPAM},
		"host-local across nodes":     {inputs: inputs{config: hostLocal}, want: rule.NodeLocalIPAM},
		"a misspelt master":           {inputs: inputs{config: `"type":"macvlan","mastre":"eth1"`}, want: rule.UnknownKey},
		"ipam as a string":            {inputs: inputs{config: `"type":"macvlan","ipam":"dhcp"`}, want: rule.NoAddress},
		"a suppressed NAD warning":    {inputs: inputs{config: hostLocal, nadAnnotations: ignore(rule.NodeLocalIPAM)}},
		"suppressed on the wrong one": {inputs: inputs{config: hostLocal, podAnnotations: ignore(rule.NodeLocalIPAM)}, want: rule.NodeLocalIPAM},
		"a suppressed fault":          {inputs: inputs{nadAnnotations: ignore(rule.InvalidIPAM)}, want: rule.UnusableIgnore},

		"a malformed annotation":   {inputs: inputs{networks: "lan, a/b/c"}, want: rule.InvalidAnnotation},
		"one interface name twice": {inputs: inputs{networks: "lan@x, lan@x"}, want: rule.InvalidAnnotation},
		"an unknown request":       {inputs: inputs{networks: `[{"name":"lan","colour":1}]`}, want: rule.QuestionableAnnotation},
		"a namespace in the name":  {inputs: inputs{networks: `[{"name":"shop/lan"}]`}, want: rule.QuestionableAnnotation},
		"a suppressed pod warning": {inputs: inputs{networks: `[{"name":"lan","colour":1}]`, podAnnotations: ignore(rule.QuestionableAnnotation)}},
		"a missing network":        {inputs: inputs{networks: "gone"}, want: rule.MissingNetwork, joint: true},
		"a reserved network":       {inputs: inputs{nadAnnotations: "weftnet.github.io/allowed-namespaces: other"}, want: rule.ForbiddenNetwork, joint: true},
		"static without addresses": {inputs: inputs{config: `"type":"macvlan","ipam":{"type":"static"}`}, want: rule.NoAddress, joint: true},

		"a VLAN out of range":        {inputs: inputs{parameters: "vlan: 5000"}, want: rule.InvalidClaimParameters},
		"one name for two devices":   {inputs: inputs{parameters: "podIfName: vf0", claimCount: "2"}, want: rule.DuplicatePodIfName},
		"a suppressed claim warning": {inputs: inputs{parameters: "podIfName: vf0", claimCount: "2", claimAnnotations: ignore(rule.DuplicatePodIfName)}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			documents := test.documents()
			text := "---\n" + strings.Join(documents, "\n---\n")
			server := kubetest.New(t)
			server.Apply(text)
			found := runLint(t, text)
			var want []string
			if r, ok := rule.Lookup(test.want); ok {
				want = []string{verdict(r.Severity, r.ID)}
			}
			for checker, got := range map[string][]string{
				"lint": verdicts(found), "explain -f": explainFiles(t, text), "explain pod": explainPod(t, server), "doctor": runDoctor(t, server),
			} {
				assert.Equal(t, want, got, checker)
			}
			if got := admit(t, documents); test.joint {
				assert.Empty(t, got, "the webhook sees one object at a time")
			} else {
				assert.Equal(t, want, got, "the webhook")
			}
			// A claim's event comes from Prepare, which package claim compares with the validator.
			// A warning about a NAD causes no event.
			checkEvents(t, server, slices.DeleteFunc(found, func(f lint.Finding) bool {
				return strings.HasPrefix(f.Object, "ResourceClaim") || f.Severity == rule.Warning && !strings.HasPrefix(f.Object, "pod ")
			}))
		})
	}
}

func verdict(severity rule.Severity, id rule.ID) string { return fmt.Sprint(severity, " ", id) }

func verdicts(findings []lint.Finding) (all []string) {
	for _, f := range findings {
		all = append(all, verdict(f.Severity, f.Rule))
	}
	return all
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func load(t *testing.T, text string) *lint.World {
	t.Helper()
	return must(lint.Load(t.Context(), input.Options{Paths: []string{"-"}, Stdin: strings.NewReader(text)}, ""))
}

func runLint(t *testing.T, text string) []lint.Finding {
	t.Helper()
	report := load(t, text).Lint(t.Context())
	return slices.Concat(report.Faults, report.Warnings)
}

func explained(e *lint.Explanation) []string {
	return verdicts(slices.Concat(e.Problems, e.Pods[0].Faults, e.Pods[0].Warnings))
}

func explainFiles(t *testing.T, text string) []string {
	t.Helper()
	return explained(must(load(t, text).Explain(t.Context(), "shop/web", "")))
}

func explainPod(t *testing.T, server *kubetest.Server) []string {
	t.Helper()
	api := must(cluster.Config{Path: server.Kubeconfig(nil)}.Client())
	defer api.Close()
	return explained(must(explain.FromCluster(t.Context(), api, "shop", "web", "", "")).Explanation)
}

func runDoctor(t *testing.T, server *kubetest.Server) (all []string) {
	t.Helper()
	api := must(cluster.Config{Path: server.Kubeconfig(nil)}.Client())
	defer api.Close()
	severities := map[string]rule.Severity{doctor.ResultFault: rule.Fault, doctor.ResultWarn: rule.Warning}
	for _, check := range must(doctor.Cluster(t.Context(), api)).Checks {
		if check.Rule != "" {
			all = append(all, verdict(severities[check.Result], check.Rule))
		}
	}
	return all
}

// admit creates each object, and checks that an update that only adds a label passes in silence.
func admit(t *testing.T, documents []string) (all []string) {
	t.Helper()
	suffix := regexp.MustCompile(`\[([a-z-]+)\]$`)
	kinds := webhook.Kinds{Pods: true, Claims: true}

	for _, document := range documents {
		raw := must(yaml.YAMLToJSON([]byte(document)))
		var meta metav1.TypeMeta
		if err := json.Unmarshal(raw, &meta); err != nil {
			t.Fatal(err)
		}
		req := &admissionv1.AdmissionRequest{
			Kind:      metav1.GroupVersionKind(meta.GroupVersionKind()),
			Namespace: "shop",
			Operation: admissionv1.Create,
			Object:    runtime.RawExtension{Raw: raw},
		}

		v := must(webhook.Validate(req, kinds))
		for severity, messages := range map[rule.Severity][]string{rule.Fault: v.Errors, rule.Warning: v.Warnings} {
			for _, message := range messages {
				all = append(all, verdict(severity, rule.ID(suffix.FindStringSubmatch(message)[1])))
			}
		}

		req.Operation = admissionv1.Update
		req.OldObject.Raw = raw
		req.Object.Raw = must(yaml.YAMLToJSON([]byte(strings.Replace(document, "metadata: {", "metadata: {labels: {a: b}, ", 1))))
		if v := must(webhook.Validate(req, kinds)); len(v.Errors)+len(v.Warnings) > 0 {
			t.Errorf("labelling the %s has the verdict %+v, want none", meta.Kind, v)
		}
	}
	return all
}

// agent is the agent's planner source, with its events recorded.
type agent struct {
	*cached.Source
	events []planner.Event
}

func (a *agent) Emit(_ planner.PodRef, e planner.Event) { a.events = append(a.events, e) }

func (a *agent) IPAM() plan.IPAMMode { return plan.IPAMEnabled }

// checkEvents starts the pod and checks that its events hold lint's findings.
func checkEvents(t *testing.T, server *kubetest.Server, found []lint.Finding) {
	t.Helper()
	caches := must(informers.New(informers.Config{NodeName: "n1", Kubeconfig: server.Kubeconfig(nil)}, slog.New(slog.DiscardHandler)))
	ctx, stop := context.WithCancel(t.Context())
	var running sync.WaitGroup
	defer running.Wait()
	defer stop()
	running.Go(func() { _ = caches.Run(ctx) })
	eventually.True(t, "the caches to fill", func() bool {
		select {
		case <-caches.Synced():
			return true
		default:
			return false
		}
	})

	a := &agent{Source: cached.New(caches, cached.Options{KubeletDir: t.TempDir()})}
	response := planner.Answer(ctx, protocol.PlanRequest{
		Conf:    []byte(`{"cniVersion":"1.0.0","name":"weft","type":"weft-cni","delegates":[{"name":"pods","type":"ptp"}]}`),
		Sandbox: plan.Sandbox{ContainerID: "c", IfName: "eth0", Args: "K8S_POD_NAMESPACE=shop;K8S_POD_NAME=web"},
	}, func(*netconf.Conf) (planner.Source, error) { return a, nil })
	if len(a.events) != len(found) {
		t.Fatalf("the pod's events are %q, want one for each of %+v", a.events, found)
	}
	starts := true
	for i, f := range found {
		want := f.Field + ": " + f.Text
		if starts = f.Severity == rule.Warning; starts {
			want += f.Rule.Suffix()
		}
		if e := a.events[i]; !strings.Contains(e.Message, want) || (e.Reason == planner.ReasonQuestioned) != starts {
			t.Errorf("the pod's event is %q, want the %s %q", e, f.Severity, want)
		}
	}
	if got := response.Plan != nil; got != starts {
		t.Errorf("the pod has a plan: %t, want %t", got, starts)
	}
}
