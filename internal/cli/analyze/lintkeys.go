// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package analyze

import (
	"fmt"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/weftnet/weft/api/v2alpha1"
	"github.com/weftnet/weft/internal/cni/plan"
	"github.com/weftnet/weft/internal/cni/planner/manifests"
)

const nadKind = "NetworkAttachmentDefinition"

// keyChecker finds keys that are silently ignored because of their spelling or position.
type keyChecker struct {
	manifests.Object
	name     string
	metaPath []string // path of the annotations that Weft reads
	known    []string // the annotations that belong there
	found    []Finding
}

// checkKeys checks a pod, workload or NAD.
func checkKeys(o manifests.Object) []Finding {
	c := keyChecker{
		Object: o, name: podObject(o.Ref.Namespace, o.Ref.Name),
		metaPath: slices.Concat(o.Template, []string{"metadata", "annotations"}),
		// Old versions of Multus wrote networks-status.
		known: []string{plan.NetworksAnnotation, plan.DefaultNetworkAnnotation, plan.StatusAnnotation, "k8s.v1.cni.cncf.io/networks-status"},
	}
	if o.Kind == nadKind {
		c.name, c.known = nadObject(o.Ref), []string{plan.ResourceNameAnnotation}
		c.nadFields(o.Node, "", "apiVersion", "kind", "metadata", "spec", "status")
		c.nadFields(child(o.Node, "spec"), "spec.", "config")
	}
	for key := range pairs(child(o.Node, c.metaPath...)) {
		c.spelling(key)
	}
	c.placement(o.Node, nil)
	return c.found
}

func (c *keyChecker) warn(key *yaml.Node, field, text string) {
	c.found = append(c.found, Finding{
		Severity: SeverityWarning, Source: &Source{File: c.Place.File, Line: c.Offset + key.Line}, Object: c.name, Field: field, Text: text,
	})
}

func (c *keyChecker) nadFields(n *yaml.Node, prefix string, known ...string) {
	for key := range pairs(resolved(n)) {
		if !slices.Contains(known, key.Value) {
			c.warn(key, prefix+key.Value, "is an unknown field and has no effect; the CNI configuration belongs in spec.config")
		}
	}
}

func (c *keyChecker) spelling(key *yaml.Node) {
	field := "annotation " + key.Value
	prefix, _, _ := strings.Cut(key.Value, "/")
	switch want := closest(key.Value, c.known...); {
	case want == key.Value:
	case want != "":
		c.warn(key, field, fmt.Sprintf("has no effect; did you mean %s?", want))
	case c.Kind == nadKind: // other projects annotate NADs under the same prefix
		if key.Value == plan.NetworksAnnotation {
			c.warn(key, field, "has no effect here; move it to the pod")
		}
	case key.Value == plan.ResourceNameAnnotation:
		c.warn(key, field, "has no effect here; move it to the "+nadKind)
	case prefix == "k8s.v1.cni.cncf.io" || prefix == "v1.multus-cni.io":
		c.warn(key, field, fmt.Sprintf("has no effect; Weft reads %s and %s", plan.NetworksAnnotation, plan.DefaultNetworkAnnotation))
	}
}

// placement searches nested mappings for a known annotation missing at c.metaPath. It
// does not follow aliases, and the depth limit ends cycles made by merge keys.
func (c *keyChecker) placement(n *yaml.Node, path []string) {
	for key, value := range pairs(n) {
		if slices.Contains(c.known, key.Value) && child(child(c.Node, c.metaPath...), key.Value) == nil {
			c.warn(key, strings.Join(path, "."), fmt.Sprintf("%s has no effect here; move it to %s", key.Value, strings.Join(c.metaPath, ".")))
		}
		if len(path) <= len(c.metaPath) {
			c.placement(value, append(path, key.Value))
		}
	}
}

// checkKind warns if an object was skipped because its kind is misspelt.
func checkKind(o manifests.Object) []Finding {
	want := closest(o.Kind, nadKind, v2alpha1.NodeConfigKind, v2alpha1.ClusterConfigKind,
		"Pod", "Deployment", "StatefulSet", "DaemonSet", "Job", "CronJob", "ResourceClaim", "ResourceClaimTemplate", "DeviceClass")
	if want == "" || want == o.Kind {
		return nil
	}
	return []Finding{{
		Severity: SeverityWarning, Source: &Source{File: o.Place.File, Line: o.Place.Line}, Object: "document", Field: "kind",
		Text: fmt.Sprintf("%q is not checked; did you mean %s?", o.Kind, want),
	}}
}

// closest returns the known word that word equals or is probably a misspelling of, or "".
// It ignores case and tolerates one edit, plus one for every nine characters.
func closest(word string, known ...string) (best string) {
	limit := 1 + len(word)/9
	for _, k := range known {
		if max(len(k)-len(word), len(word)-len(k)) > limit {
			continue
		}
		if d := editDistance(strings.ToLower(word), strings.ToLower(k)); d <= limit {
			best, limit = k, d-1
		}
	}
	return best
}

// editDistance counts insertions, deletions, substitutions and swaps of adjacent bytes.
func editDistance(a, b string) int {
	older, previous, row := make([]int, len(b)+1), make([]int, len(b)+1), make([]int, len(b)+1)
	for j := range row {
		row[j] = j
	}
	for i := range len(a) {
		older, previous, row = previous, row, older
		row[0] = i + 1
		for j := range len(b) {
			row[j+1] = 1 + min(row[j], previous[j], previous[j+1])
			if a[i] == b[j] {
				row[j+1] = previous[j]
			} else if i > 0 && j > 0 && a[i] == b[j-1] && a[i-1] == b[j] {
				row[j+1] = min(row[j+1], older[j-1]+1)
			}
		}
	}
	return row[len(b)]
}
