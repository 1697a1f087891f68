// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package webhook_test

import (
	"bytes"
	"encoding/json"
	"strings"
	"testing"
	"unicode"

	"github.com/google/go-cmp/cmp"
	admissionv1 "k8s.io/api/admission/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"sigs.k8s.io/yaml"

	"github.com/weftnet/weft/internal/operator/webhook"
)

func raw(t *testing.T, text string) runtime.RawExtension {
	t.Helper()
	if text == "" {
		return runtime.RawExtension{}
	}
	b, err := yaml.YAMLToJSON([]byte(text))
	if err != nil {
		t.Fatalf("parse %s: %v", text, err)
	}
	return runtime.RawExtension{Raw: b}
}

const (
	nad     = "k8s.cni.cncf.io/NetworkAttachmentDefinition"
	node    = "cilium.io/CiliumNetworkDriverNodeConfig"
	cluster = "cilium.io/CiliumNetworkDriverClusterConfig"
	pods    = "/Pod"
	claims  = "resource.k8s.io/ResourceClaim"

	badNAD   = `{metadata: {name: a}, spec: {config: '{"cniVersion": "1.0.0", "plugins": [{"mtu": 1}]}'}}`
	badNode  = `{metadata: {name: n1}, spec: {pools: [{name: Bad_Name}, {name: a}, {name: a}]}}`
	badEntry = `{config: [{opaque: {driver: networkdriver.cilium.io, parameters: {vlan: 5000}}}]}`
	badClaim = `{metadata: {name: c}, spec: {devices: ` + badEntry + `}}`
	badPod   = `{metadata: {name: p, annotations: {k8s.v1.cni.cncf.io/networks: 'a, b/c/d'}}}`
)

const (
	policies  = "k8s.cni.cncf.io/MultiNetworkPolicy"
	badPolicy = `{metadata: {name: p, annotations: {k8s.v1.cni.cncf.io/policy-for: lan}}, spec: {ingress: [{ports: [{port: 0}]}]}}`
)

func TestValidate(t *testing.T) {
	for _, c := range []struct {
		name, kind, now, before string
		errs                    []string // prefixes
		warnings                int
	}{
		{name: "a network", kind: nad, now: `{metadata: {name: a}, spec: {config: '{"cniVersion": "1.0.0", "type": "macvlan", "master": "eth1"}'}}`},
		{name: "a network in a file of the node", kind: nad, now: `{metadata: {name: a}}`},
		{name: "a VLAN key that may suit the nodes", kind: nad, now: `{metadata: {name: a}, spec: {config: '{"cniVersion": "1.0.0", "type": "macvlan", "master": "iot", "vlan": 20}'}}`, warnings: 1},
		{name: "no JSON", kind: nad, now: `{metadata: {name: a}, spec: {config: '{"type": }'}}`, errs: []string{"spec.config: "}},
		{name: "no plugin", kind: nad, now: badNAD, errs: []string{"spec.config plugins[0].type: "}},
		{name: "a spec of another shape", kind: nad, now: `{metadata: {name: a}, spec: {config: 1}}`, errs: []string{"spec: "}},
		{name: "a bad network's labels", kind: nad, now: strings.Replace(badNAD, "name: a", "name: a, labels: {a: b}", 1), before: badNAD},
		{name: "a bad network that goes", kind: nad, now: strings.Replace(badNAD, "name: a", "name: a, deletionTimestamp: '2026-01-02T03:04:05Z'", 1), before: `{metadata: {name: a}}`},
		{name: "a network that turns bad", kind: nad, now: badNAD, before: `{metadata: {name: a}, spec: {config: ''}}`, errs: []string{"spec.config plugins[0].type: "}},

		{
			name: "a bad network gets a bad annotation", kind: nad, now: strings.Replace(badNAD, "name: a", "name: a, annotations: {weftnet.github.io/forbidden-requests: x}", 1), before: badNAD,
			errs: []string{"annotation weftnet.github.io/forbidden-requests: "},
		},
		{name: "a bad network gets a good annotation", kind: nad, now: strings.Replace(badNAD, "name: a", "name: a, annotations: {k8s.v1.cni.cncf.io/resourceName: a/b}", 1), before: badNAD},
		{name: "a bad network changes and stays bad", kind: nad, now: strings.Replace(badNAD, `"mtu": 1`, `"mtu": 2`, 1), before: badNAD, errs: []string{"spec.config plugins[0].type: "}},
		{name: "a range in a flat file", kind: nad, now: `{metadata: {name: a}, spec: {config: '{"type": "macvlan", "ipam": {"type": "weft-ipam", "configuration_path": "/x"}}'}}`},

		{name: "a claim", kind: claims, now: badClaim, errs: []string{"spec.devices.config[0].opaque.parameters.vlan: "}},
		{name: "a template", kind: claims + "Template", now: `{spec: {spec: {devices: ` + badEntry + `}}}`, errs: []string{"spec.spec.devices.config[0].opaque.parameters.vlan: "}},
		{name: "a class", kind: "resource.k8s.io/DeviceClass", now: `{spec: ` + badEntry + `}`, errs: []string{"spec.config[0].opaque.parameters.vlan: "}},
		{name: "another driver's claim", kind: claims, now: strings.Replace(badClaim, "networkdriver.cilium.io", "gpu.example.com", 1)},

		{name: "a node's configuration", kind: node, now: `{metadata: {name: n1}, spec: {deviceManagerConfigs: {dummy: {enabled: true}}, pools: [{name: a, filter: {}}]}}`},
		{name: "all errors at once", kind: node, now: badNode, errs: []string{"spec.pools[0].name: Invalid value", "spec.pools[2].name: Duplicate value"}, warnings: 3},
		{name: "a bad one's labels", kind: node, now: strings.Replace(badNode, "name: n1", "name: n1, labels: {a: b}", 1), before: badNode},
		{name: "count is not a number", kind: node, now: `{metadata: {name: n1}, spec: {deviceManagerConfigs: {dummy: {count: x}}}}`, errs: []string{"spec: "}},

		{name: "a cluster configuration", kind: cluster, now: `{metadata: {name: a}, spec: {spec: {}}}`},
		{name: "without a spec", kind: cluster, now: `{metadata: {name: a}, spec: {}}`, errs: []string{"spec.spec: Required value"}},
		{
			name: "a selector that cannot be read", kind: cluster, now: `{metadata: {name: a}, spec: {spec: {}, nodeSelector: {matchExpressions: [{key: a, operator: Foo}]}}}`,
			errs: []string{`spec.nodeSelector.matchExpressions[0].operator: Invalid value: "Foo"`},
		},

		{name: "a policy", kind: policies, now: strings.Replace(badPolicy, "port: 0", "port: 80", 1)},
		{name: "a policy with a bad port", kind: policies, now: badPolicy, errs: []string{"spec.ingress[0].ports[0]: port 0 is not"}},
		{name: "a policy without networks", kind: policies, now: `{metadata: {name: p}, spec: {podSelector: {}}}`, warnings: 1},
		{name: "a bad policy's labels", kind: policies, now: strings.Replace(badPolicy, "name: p", "name: p, labels: {a: b}", 1), before: badPolicy},
		{name: "a bad policy's networks", kind: policies, now: strings.Replace(badPolicy, "lan", "san", 1), before: badPolicy, errs: []string{"spec.ingress[0].ports[0]: "}},

		{name: "a pod", kind: pods, now: `{metadata: {name: p, annotations: {k8s.v1.cni.cncf.io/networks: 'a, b/c@data'}}}`},
		{name: "a pod without a name yet", kind: pods, now: `{metadata: {generateName: p-, annotations: {k8s.v1.cni.cncf.io/networks: a}}}`},
		{name: "an annotation that cannot be read", kind: pods, now: badPod, errs: []string{"annotation k8s.v1.cni.cncf.io/networks[1]"}},
		{name: "two default networks", kind: pods, now: `{metadata: {name: p, annotations: {v1.multus-cni.io/default-network: 'a,b'}}}`, errs: []string{"annotation v1.multus-cni.io/default-network: lists 2"}},
		{name: "a bad pod's labels", kind: pods, now: strings.Replace(badPod, "name: p", "name: p, labels: {a: b}", 1), before: badPod},
		{name: "a pod with the node's network", kind: pods, now: strings.Replace(badPod, "{metadata", "{spec: {hostNetwork: true}, metadata", 1), warnings: 1},
		{name: "a key that nothing reads", kind: pods, now: `{metadata: {name: p, annotations: {k8s.v1.cni.cncf.io/networks: '[{"name": "a", "frob": 1}]'}}}`, warnings: 1},

		{name: "an unrelated kind", kind: "apps/Deployment", now: `{metadata: {name: p}, spec: {config: 1}}`},
	} {
		t.Run(c.name, func(t *testing.T) {
			group, kind, _ := strings.Cut(c.kind, "/")
			req := &admissionv1.AdmissionRequest{
				Kind:      metav1.GroupVersionKind{Group: group, Kind: kind},
				Namespace: "default",
				Operation: admissionv1.Create,
				Object:    raw(t, c.now),
				OldObject: raw(t, c.before),
			}
			if c.before != "" {
				req.Operation = admissionv1.Update
			}
			v, err := webhook.Validate(req, webhook.Kinds{Pods: true, Claims: true})
			if err != nil {
				t.Fatal(err)
			}
			begins := len(v.Errors) == len(c.errs)
			for i := 0; begins && i < len(v.Errors); i++ {
				begins = strings.HasPrefix(v.Errors[i], c.errs[i])
			}
			if !begins || len(v.Warnings) != c.warnings {
				t.Errorf("verdict %+v; want errors %q and %d warnings", v, c.errs, c.warnings)
			}
		})
	}
}

// TestValidateSkips covers disabled kinds, subresources and other operations.
func TestValidateSkips(t *testing.T) {
	for name, req := range map[string]*admissionv1.AdmissionRequest{
		"pods without the flag":     {Kind: metav1.GroupVersionKind{Kind: "Pod"}, Operation: admissionv1.Create, Object: raw(t, badPod)},
		"claims without the driver": {Kind: metav1.GroupVersionKind{Group: "resource.k8s.io", Kind: "ResourceClaim"}, Operation: admissionv1.Create, Object: raw(t, badClaim)},
		"a deletion":                {Kind: metav1.GroupVersionKind{Group: "cilium.io", Kind: "CiliumNetworkDriverNodeConfig"}, Operation: admissionv1.Delete, OldObject: raw(t, badNode)},
		"a status":                  {Kind: metav1.GroupVersionKind{Group: "cilium.io", Kind: "CiliumNetworkDriverNodeConfig"}, Operation: admissionv1.Update, SubResource: "status", Object: raw(t, badNode), OldObject: raw(t, badNode)},
	} {
		v, err := webhook.Validate(req, webhook.Kinds{})
		if diff := cmp.Diff(webhook.Verdict{}, v); err != nil || diff != "" {
			t.Errorf("%s: got the error %v and the verdict (-want +got):\n%s", name, err, diff)
		}
	}
}

// TestValidateAnyInput checks that any input yields a verdict or an error, and that an unchanged object
// passes. The parsers are fuzzed in their own packages, because instrumenting this one takes minutes.
func TestValidateAnyInput(t *testing.T) {
	seeds := [][]byte{nil, []byte("null"), []byte("[]"), []byte(`{"spec":7}`), []byte("\xff\xfe"), []byte(`{"metadata":{"name":"a"},"spec":{"spec":null}}`)}
	for _, text := range []string{badNAD, badNode, badPod, badClaim} {
		whole, err := yaml.YAMLToJSON([]byte(text))
		if err != nil {
			t.Fatal(err)
		}
		seeds = append(seeds, whole, whole[:len(whole)/2], bytes.ReplaceAll(whole, []byte(`"`), nil))
	}
	for _, of := range []string{nad, node, cluster, pods, claims} {
		group, kind, _ := strings.Cut(of, "/")
		for _, now := range seeds {
			req := &admissionv1.AdmissionRequest{
				Kind:      metav1.GroupVersionKind{Group: group, Kind: kind},
				Namespace: "default",
				Operation: admissionv1.Update,
				Object:    runtime.RawExtension{Raw: now},
				OldObject: runtime.RawExtension{Raw: []byte(`{}`)},
			}
			v, err := webhook.Validate(req, webhook.Kinds{Pods: true, Claims: true})
			if err == nil && !json.Valid(now) {
				t.Errorf("%s %q has the verdict %+v", kind, now, v)
			}
			req.OldObject.Raw = now
			if v, err := webhook.Validate(req, webhook.Kinds{Pods: true, Claims: true}); err == nil && len(v.Errors) > 0 && json.Valid(now) {
				t.Errorf("%s %q, unchanged, has errors %q", kind, now, v.Errors)
			}
		}
	}
}

// The API server drops a warning with control characters, and may truncate a long one.
func TestWarningIsOneShortLineThatEndsWithItsRule(t *testing.T) {
	config := `{"type":"macvlan","ipam":{"type":"static","addresses":[{"address":"` + strings.Repeat(`\u001b`, 300) + `"}]}}`
	v, err := webhook.Validate(&admissionv1.AdmissionRequest{
		Operation: admissionv1.Create,
		Kind:      metav1.GroupVersionKind{Group: "k8s.cni.cncf.io", Kind: "NetworkAttachmentDefinition"},
		Object:    raw(t, `{spec: {config: '`+config+`'}}`),
	}, webhook.Kinds{})
	if err != nil || len(v.Warnings) != 1 {
		t.Fatalf("got %+v and %v, want one warning", v, err)
	}
	if w := v.Warnings[0]; len(w) > 256 || strings.ContainsFunc(w, unicode.IsControl) || !strings.HasSuffix(w, "… [questionable-ipam]") {
		t.Errorf("got %q, want at most 256 printable bytes that end with the rule", w)
	}
}
