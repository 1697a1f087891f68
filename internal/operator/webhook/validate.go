// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package webhook

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"

	admissionv1 "k8s.io/api/admission/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/weftnet/weft/api/v2alpha1"
	"github.com/weftnet/weft/internal/cni/cnierr"
	"github.com/weftnet/weft/internal/cni/plan"
	"github.com/weftnet/weft/internal/cni/validate"
	dravalidate "github.com/weftnet/weft/internal/dra/validate"
	"github.com/weftnet/weft/internal/policy"
	"github.com/weftnet/weft/internal/rule"
)

// Verdict is the result of a validation.
type Verdict struct {
	Errors   []string // empty if the object is allowed
	Warnings []string
}

// Kinds selects the optional kinds to validate.
type Kinds struct {
	Pods bool
	// Claims is unset without the network driver, because Cilium's driver has the same name and other
	// parameters.
	Claims bool
}

// object holds the fields common to all validated kinds.
type object struct {
	Metadata metav1.ObjectMeta `json:"metadata"`
	Spec     json.RawMessage   `json:"spec"`
}

// Validate validates the object in req. An error means that the request is malformed.
func Validate(req *admissionv1.AdmissionRequest, kinds Kinds) (Verdict, error) {
	if (req.Operation != admissionv1.Create && req.Operation != admissionv1.Update) || req.SubResource != "" {
		return Verdict{}, nil
	}
	var now, before object
	if err := json.Unmarshal(req.Object.Raw, &now); err != nil {
		return Verdict{}, fmt.Errorf("object: %w", err)
	}
	if req.Operation == admissionv1.Update {
		if err := json.Unmarshal(req.OldObject.Raw, &before); err != nil {
			return Verdict{}, fmt.Errorf("oldObject: %w", err)
		}
		if now.Metadata.DeletionTimestamp != nil || bytes.Equal(req.Object.Raw, req.OldObject.Raw) {
			return Verdict{}, nil // being deleted, or unchanged
		}
	}
	return verdict(kinds.check(req, now, before), now.Metadata.Annotations[rule.IgnoreAnnotation]), nil
}

// check runs the validator for the request's kind.
func (k Kinds) check(req *admissionv1.AdmissionRequest, now, before object) []rule.Finding {
	namespace := cmp.Or(req.Namespace, metav1.NamespaceDefault)
	switch group, kind := req.Kind.Group, req.Kind.Kind; {
	case group == "k8s.cni.cncf.io" && kind == "NetworkAttachmentDefinition":
		return network(namespace, now, before)
	case group == "k8s.cni.cncf.io" && kind == policy.Kind:
		return networkPolicy(namespace, now, before)
	case group == "" && kind == "Pod" && k.Pods:
		return pod(namespace, now, before)
	case same(now.Spec, before.Spec):
	case group == v2alpha1.Group:
		return config(kind, now)
	case group == "resource.k8s.io" && k.Claims:
		return claim(kind, req.Namespace, now)
	}
	return nil
}

// verdict sorts findings by severity and drops those that the annotation ignore suppresses.
func verdict(found []rule.Finding, ignore string) (v Verdict) {
	for _, f := range found {
		if f.DependsOnNode() { // the object may be right for the nodes that use it
			f.Severity = rule.Warning
		}
		if f.Severity == rule.Fault {
			v.Errors = append(v.Errors, message(f))
		} else if !rule.Ignored(ignore, f.Rule) {
			v.Warnings = append(v.Warnings, message(f))
		}
	}
	return v
}

// message formats a finding as one printable line, because the API server drops any other warning.
func message(f rule.Finding) string {
	limit := maxAnswer
	if f.Severity == rule.Warning {
		limit = maxWarning
	}
	return cnierr.Bound(strings.TrimPrefix(f.Field+": "+f.Text, ": "), limit-len(f.Rule.Suffix())) + f.Rule.Suffix()
}

// same compares two JSON values semantically.
func same(a, b json.RawMessage) bool {
	if bytes.Equal(a, b) {
		return true
	}
	var one, other any
	return json.Unmarshal(a, &one) == nil && json.Unmarshal(b, &other) == nil && reflect.DeepEqual(one, other)
}

// anyName replaces the names of pods and NADs, which the API server validates and may not have
// generated yet.
const anyName = "any"

// network validates a NAD. If its config is unchanged, only what the update introduces is reported.
func network(namespace string, now, before object) []rule.Finding {
	var spec, oldSpec struct {
		Config string `json:"config"`
	}
	if err := json.Unmarshal(now.Spec, &spec); err != nil && len(now.Spec) > 0 && !same(now.Spec, before.Spec) {
		return []rule.Finding{rule.InvalidNetwork.At("", "spec", err.Error())}
	}
	_ = json.Unmarshal(before.Spec, &oldSpec) // an unreadable config counts as empty
	ref := plan.NADRef{Namespace: namespace, Name: anyName}
	nad, old := plan.NewNAD(spec.Config, now.Metadata.Annotations), plan.NewNAD(oldSpec.Config, before.Metadata.Annotations)
	if nad == old {
		return nil
	}
	found := validate.Network(ref, nad, validate.Node{})
	if spec == oldSpec {
		known := validate.Network(ref, old, validate.Node{})
		found = slices.DeleteFunc(found, func(f rule.Finding) bool { return slices.Contains(known, f) })
	}
	return found
}

// networkPolicy validates a MultiNetworkPolicy, unless its spec and networks are unchanged.
func networkPolicy(namespace string, now, before object) []rule.Finding {
	if same(now.Spec, before.Spec) && now.Metadata.Annotations[policy.ForAnnotation] == before.Metadata.Annotations[policy.ForAnnotation] {
		return nil
	}
	now.Metadata.Namespace = namespace
	return policy.Parse(&policy.Object{ObjectMeta: now.Metadata, Spec: now.Spec}).Findings
}

// pod validates the annotations that changed.
func pod(namespace string, now, before object) []rule.Finding {
	changed := maps.Clone(now.Metadata.Annotations)
	maps.DeleteFunc(changed, func(key, value string) bool {
		old, ok := before.Metadata.Annotations[key]
		return ok && old == value
	})
	var spec struct{ HostNetwork bool }
	_ = json.Unmarshal(now.Spec, &spec) // the API server has validated it
	return validate.Pod(&plan.Pod{Namespace: namespace, Name: anyName, Annotations: changed}, spec.HostNetwork)
}

// config validates a configuration of the network driver.
func config(kind string, o object) []rule.Finding {
	var err error
	switch kind {
	case v2alpha1.NodeConfigKind:
		var spec v2alpha1.CiliumNetworkDriverNodeConfigSpec
		if err = json.Unmarshal(o.Spec, &spec); err == nil {
			return dravalidate.NodeConfig(o.Metadata.Name, &spec)
		}
	case v2alpha1.ClusterConfigKind:
		var spec v2alpha1.CiliumNetworkDriverClusterConfigSpec
		if err = json.Unmarshal(o.Spec, &spec); err == nil {
			return dravalidate.ClusterConfig(o.Metadata.Name, &spec)
		}
	default:
		return nil
	}
	return []rule.Finding{rule.InvalidDriverConfig.At("", "spec", err.Error())}
}

// claim validates the parameters that a claim, template or class has for the driver's default name.
func claim(kind, namespace string, o object) []rule.Finding {
	var spec struct {
		Devices  dravalidate.Spec                   `json:"devices"`
		Template struct{ Devices dravalidate.Spec } `json:"spec"`
	}
	c := dravalidate.Claim{Kind: kind, Namespace: namespace, Name: o.Metadata.Name}
	_ = json.Unmarshal(o.Spec, &spec) // the API server has validated the types
	switch kind {
	case dravalidate.KindClaim:
		c.Spec = spec.Devices
	case dravalidate.KindTemplate:
		c.Spec = spec.Template.Devices
	case dravalidate.KindClass:
		_ = json.Unmarshal(o.Spec, &c.Spec)
	}
	cluster := dravalidate.Cluster{Drivers: []string{v2alpha1.DefaultDriverName}}
	return append(cluster.Check(&c), rule.CheckIgnore(c.Object(), o.Metadata.Annotations[rule.IgnoreAnnotation])...)
}
