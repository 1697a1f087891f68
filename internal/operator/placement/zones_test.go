// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package placement

import (
	"fmt"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	"sigs.k8s.io/yaml"
)

// zoned returns a spec.config with the subnet 10.N.0.0/24 for the Nth of the selectors. "" is for all nodes.
func zoned(selectors ...string) string {
	var members []string
	for i, s := range selectors {
		member := fmt.Sprintf(`{"subnet":"10.%d.0.0/24"}`, i+1)
		if s != "" {
			member = `{"nodes":{` + s + `},"use":` + member + `}`
		}
		members = append(members, member)
	}
	return `{"type":"macvlan","ipam":{"type":"weft-ipam","ranges":[[` + strings.Join(members, ",") + `]]}}`
}

func termsOf(pod *corev1.Pod) string {
	var terms []string
	if required := nodeAffinity(pod).RequiredDuringSchedulingIgnoredDuringExecution; required != nil {
		for _, term := range required.NodeSelectorTerms {
			var all []string
			for _, r := range append(term.MatchFields, term.MatchExpressions...) {
				all = append(all, r.Key+"="+strings.Join(r.Values, ","))
			}
			terms = append(terms, strings.Join(all, " "))
		}
	}
	return strings.Join(terms, "|")
}

func TestPodGoesOnlyToNodesWithARange(t *testing.T) {
	const (
		a, b, rack = `"zone":"a"`, `"zone":"b"`, `"zone":"c","rack":"1"`
		pinned     = `spec: {affinity: {nodeAffinity: {requiredDuringSchedulingIgnoredDuringExecution:
  {nodeSelectorTerms: [{matchFields: [{key: metadata.name, operator: In, values: [n1]}]}, {}]}}}}`
		target = `metadata: {labels: {kubevirt.io: virt-launcher, kubevirt.io/migrationJobUID: m}, ownerReferences: [{uid: vmi, controller: true}]}`
	)
	launcher := func(name, vmi, ip, phase string) string {
		return fmt.Sprintf(`{kind: Pod, metadata: {name: %s, labels: {kubevirt.io/created-by: %s},
  annotations: {k8s.v1.cni.cncf.io/network-status: '[{"name":"default/data","ips":["%s"]}]'}}, status: {phase: %s}}`, name, vmi, ip, phase)
	}

	r := newRig(t, node(""), `{kind: NetworkAttachmentDefinition, metadata: {name: data}, spec: {config: '`+zoned(a, b)+`'}}`,
		launcher("source", "vmi", "10.2.0.9", "Running"), launcher("ended", "vmi", "10.1.0.9", "Succeeded"), launcher("other", "vmi2", "10.1.0.8", "Running"))
	if got := r.admit("data", ""); !strings.Contains(got, "key:zone operator:In values:[a b]") {
		t.Errorf("the webhook answers %s, want affinity to zones a and b", got)
	}

	var many []string
	for i := range maxTerms + 1 {
		many = append(many, fmt.Sprintf(`"zone":"a","rack":"%d"`, i))
	}
	for name, c := range map[string]struct {
		config, pod, want string
		warnings          int
	}{
		"several labels":        {zoned(a, rack, b, a), "", "zone=a,b|rack=1 zone=c", 0},
		"the pod's terms":       {zoned(a, rack), pinned, "metadata.name=n1 zone=a|metadata.name=n1 rack=1 zone=c|", 0},
		"a range for all nodes": {zoned(a, ""), "", "", 0},
		"pod with a node":       {zoned(a, b), "spec: {nodeName: n1}", "", 0},
		"migration":             {zoned(a, b, ""), target, "zone=b", 0},
		"invalid label":         {zoned(a, `"zone":"b,c"`), "", "zone=a", 0},
		"too many terms":        {zoned(many...), "", "", 1},
	} {
		var pod corev1.Pod
		r.must(yaml.Unmarshal([]byte(c.pod), &pod))
		networks := []network{{Namespace: "default", Name: "data", byNode: rangesByNode(c.config)}}
		for range 2 { // the API server may call again
			if warnings := r.placeByRanges(t.Context(), "default", &pod, networks); termsOf(&pod) != c.want || len(warnings) != c.warnings {
				t.Errorf("%s: got %q and the warnings %q, want %q and %d", name, termsOf(&pod), warnings, c.want, c.warnings)
			}
		}
	}
}
