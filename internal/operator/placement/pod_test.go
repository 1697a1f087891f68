// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package placement

import (
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	corev1 "k8s.io/api/core/v1"
	"sigs.k8s.io/yaml"
)

func TestPlaceAddsOnlyWhatIsMissing(t *testing.T) {
	const (
		link, device, zone = "weftnet.github.io/host-link: eth1", "k8s.v1.cni.cncf.io/resourceName: a.io/vf", "k8s.v1.cni.cncf.io/nodeSelector: "
		exists             = "{key: host-link.weftnet.github.io/ns.data, operator: Exists}"
		own, pinned        = "{key: disk, operator: Exists}", "matchFields: [{key: metadata.name, operator: In, values: [n1]}]"
		mount              = "volumeMounts: [{name: podnetinfo, mountPath: /etc/podnetinfo, readOnly: true}]"
		volume             = "volumes: [{name: podnetinfo, downwardAPI: {items: [{path: labels, fieldRef: {fieldPath: metadata.labels}}, {path: annotations, fieldRef: {fieldPath: metadata.annotations}}]}}]"
		vf                 = "resources: {limits: {a.io/vf: 2}}"
		ending             = "initContainers: [{" + vf + "}, {restartPolicy: Never, " + vf + "}]"
		claims             = "resourceClaims: [{name: gpu}], "
		requesting         = "containers: [{name: a}, {name: b, resources: {limits: {a.io/vf: 1}}}], volumes: [{name: podnetinfo}]"
	)
	terms := func(list string) string {
		return "affinity: {nodeAffinity: {requiredDuringSchedulingIgnoredDuringExecution: {nodeSelectorTerms: [" + list + "]}}}"
	}

	for name, c := range map[string]struct{ nad, pod, want, warning string }{
		"host link": {nad: link, want: terms("{matchExpressions: [" + exists + "]}")},
		"host link that a node has lost": {
			nad: link, want: strings.TrimSuffix(terms("{matchExpressions: ["+exists+"]}"), "}}") + `, preferredDuringSchedulingIgnoredDuringExecution:
  [{weight: 100, preference: {matchExpressions: [{key: host-link.weftnet.github.io/ns.data, operator: NotIn, values: [retained]}]}}]}}`,
		},
		"every term but an empty one": {
			nad: link, pod: terms("{matchExpressions: [" + own + "]}, {" + pinned + "}, {}"),
			want: terms("{matchExpressions: [" + own + "," + exists + "]}, {matchExpressions: [" + exists + "], " + pinned + "}, {}"),
		},
		"pod with a node":      {nad: link, pod: "nodeName: n1", want: "nodeName: n1"},
		"selector":             {nad: zone + "zone = a", pod: "nodeSelector: {disk: ssd}", want: "nodeSelector: {disk: ssd, zone: a}"},
		"selector without =":   {nad: zone + "fast", want: "nodeSelector: {fast: ''}"},
		"the pod's selector":   {nad: zone + "zone=a", pod: "nodeSelector: {zone: b}", want: "nodeSelector: {zone: b}", warning: "the pod selects zone=b"},
		"two selectors in one": {nad: zone + "'a=b,c=d'", warning: "is not one label"},
		"a device per request": {
			nad: device, pod: "containers: [{name: a}, {name: b}]",
			want: "containers: [{name: a, resources: {limits: {a.io/vf: 2}, requests: {a.io/vf: 2}}, " + mount + "}, {name: b, " + mount + "}], " + volume,
		},
		"a sidecar's devices": {
			nad: device, pod: "containers: [{name: a}], initContainers: [{restartPolicy: Always, " + vf + "}]",
			want: "containers: [{name: a, " + mount + "}], initContainers: [{restartPolicy: Always, " + vf + ", " + mount + "}], " + volume,
		},
		"init containers that end": {
			nad: device, pod: "containers: [{name: a}], " + ending,
			want: "containers: [{name: a, resources: {limits: {a.io/vf: 2}, requests: {a.io/vf: 2}}, " + mount + "}], " + ending + ", " + volume,
		},
		"an extended resource beside a claim": {nad: device, pod: claims + requesting, want: claims + requesting},
		"the pod's devices":                   {nad: device, pod: requesting, want: requesting},
		"invalid resource":                    {nad: "k8s.v1.cni.cncf.io/resourceName: cpu", pod: "containers: [{name: a}]", want: "containers: [{name: a}]", warning: "not a resource name"},
	} {
		t.Run(name, func(t *testing.T) {
			var pod, want corev1.Pod
			nad := network{Namespace: "ns", Name: "data", retained: strings.Contains(c.want, retained)}
			if c.nad == link {
				nad.label = "host-link.weftnet.github.io/ns.data"
			}
			for into, text := range map[any]string{&pod.Spec: c.pod, &want.Spec: c.want, &nad.Annotations: c.nad} {
				if err := yaml.UnmarshalStrict([]byte("{"+text+"}"), into); err != nil {
					t.Fatal(err)
				}
			}

			for range 2 { // the API server may call again
				warnings := strings.Join(place(&pod, []network{nad, nad}), "\n")
				if diff := cmp.Diff(want, pod); diff != "" {
					t.Errorf("pod (-want +got):\n%s", diff)
				}
				if !strings.Contains(warnings, c.warning) || c.warning == "" && warnings != "" {
					t.Errorf("got warnings %q, want %q", warnings, c.warning)
				}
			}
		})
	}
}
