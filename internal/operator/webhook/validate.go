// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package webhook

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"

	admissionv1 "k8s.io/api/admission/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/weftnet/weft/api/v2alpha1"
	"github.com/weftnet/weft/internal/cni/cnierr"
	"github.com/weftnet/weft/internal/cni/netconf"
	"github.com/weftnet/weft/internal/cni/plan"
	"github.com/weftnet/weft/internal/cni/selection"
)

// Verdict is the result of a validation.
type Verdict struct {
	Errors   []string // empty if the object is allowed
	Warnings []string
}

// object holds the fields common to all validated kinds.
type object struct {
	Metadata metav1.ObjectMeta `json:"metadata"`
	Spec     json.RawMessage   `json:"spec"`
}

// Validate validates the object in req. Pods are validated only if pods is set. An error means that
// the request is malformed.
func Validate(req *admissionv1.AdmissionRequest, pods bool) (Verdict, error) {
	if req.Operation != admissionv1.Create && req.Operation != admissionv1.Update || req.SubResource != "" {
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
	switch req.Kind.Group + "/" + req.Kind.Kind {
	case "k8s.cni.cncf.io/NetworkAttachmentDefinition":
		return network(now, before)
	case v2alpha1.Group + "/" + v2alpha1.NodeConfigKind:
		var c v2alpha1.CiliumNetworkDriverNodeConfigSpec
		return config(now, before, &c, func() error {
			c.SetDefaults()
			return c.ValidateFor(now.Metadata.Name)
		})
	case v2alpha1.Group + "/" + v2alpha1.ClusterConfigKind:
		var c v2alpha1.CiliumNetworkDriverClusterConfigSpec
		return config(now, before, &c, func() error {
			c.SetDefaults()
			return c.Validate()
		})
	case "/Pod":
		if pods {
			return pod(req, now, before)
		}
	}
	return Verdict{}, nil
}

// config validates a network driver config if its spec changed.
func config(now, before object, into any, validate func() error) (Verdict, error) {
	if same(now.Spec, before.Spec) {
		return Verdict{}, nil
	}
	if err := json.Unmarshal(now.Spec, into); err != nil {
		return Verdict{Errors: []string{"spec: " + err.Error()}}, nil //nolint:nilerr // it is the verdict
	}
	var v Verdict
	for _, err := range split(validate()) {
		v.Errors = append(v.Errors, err.Error())
	}
	return v, nil
}

// same compares two JSON values semantically.
func same(a, b json.RawMessage) bool {
	if bytes.Equal(a, b) {
		return true
	}
	var one, other any
	return json.Unmarshal(a, &one) == nil && json.Unmarshal(b, &other) == nil && reflect.DeepEqual(one, other)
}

// split undoes errors.Join.
func split(err error) []error {
	if joined, ok := err.(interface{ Unwrap() []error }); ok { //nolint:errorlint // what errors.Join gives
		return joined.Unwrap()
	}
	if err == nil {
		return nil
	}
	return []error{err}
}

// network validates a NAD if its config changed.
func network(now, before object) (Verdict, error) {
	var spec, old struct {
		Config string `json:"config"`
	}
	if len(now.Spec) > 0 {
		if err := json.Unmarshal(now.Spec, &spec); err != nil {
			return Verdict{Errors: []string{"spec: " + err.Error()}}, nil //nolint:nilerr // it is the verdict
		}
	}
	if len(before.Spec) > 0 && json.Unmarshal(before.Spec, &old) == nil && old == spec {
		return Verdict{}, nil
	}
	if strings.TrimSpace(spec.Config) == "" {
		return Verdict{}, nil // the configuration is in a file on the node
	}
	_, err := netconf.ParseNetwork([]byte(spec.Config), "spec.config")
	return verdict(err, nil, "spec.config "), nil
}

// verdict formats errors and warnings, with prefix before each field.
func verdict(err error, warnings []cnierr.Warning, prefix string) Verdict {
	var v Verdict
	for _, f := range cnierr.All(err) {
		v.Errors = append(v.Errors, line(prefix+f.Field, f.Text))
	}
	if err != nil && len(v.Errors) == 0 {
		v.Errors = []string{err.Error()}
	}
	for _, w := range warnings {
		v.Warnings = append(v.Warnings, line(prefix+w.Field, w.Text))
	}
	return v
}

func line(field, text string) string { return strings.TrimSpace(field) + ": " + text }

// conf is a placeholder that the planner requires. It never appears in a verdict.
const conf = `{"cniVersion":"1.1.0","name":"weft","type":"weft-cni","delegates":[{"cniVersion":"1.1.0","name":"pods","type":"none"}]}`

// pod validates the network annotations that changed.
func pod(req *admissionv1.AdmissionRequest, now, before object) (Verdict, error) {
	asked := map[string]string{}
	for _, key := range []string{plan.NetworksAnnotation, plan.DefaultNetworkAnnotation} {
		value, ok := now.Metadata.Annotations[key]
		if old, was := before.Metadata.Annotations[key]; ok && (!was || old != value) {
			asked[key] = value
		}
	}
	if len(asked) == 0 {
		return Verdict{}, nil
	}
	var spec struct{ HostNetwork bool }
	if json.Unmarshal(now.Spec, &spec) == nil && spec.HostNetwork {
		return Verdict{Warnings: []string{"spec.hostNetwork: network annotations are ignored, because no CNI plugin runs for a hostNetwork pod"}}, nil
	}
	c, _, err := netconf.Parse([]byte(conf))
	if err != nil {
		return Verdict{}, errors.Join(errors.New("parse placeholder configuration"), err)
	}
	// Without NADs, the plan checks only the annotations.
	_, err = plan.Make(plan.Input{
		Conf: c, Sandbox: plan.Sandbox{ContainerID: "admission", IfName: "eth0"},
		Pod: &plan.Pod{Namespace: req.Namespace, Name: "admission", Annotations: asked},
	})
	v := verdict(err, nil, "")
	for _, key := range slices.Sorted(maps.Keys(asked)) {
		_, warnings, _ := selection.Parse(asked[key]) //nolint:errcheck // plan.Make reported the errors
		v.Warnings = append(v.Warnings, verdict(nil, warnings, "annotation "+key).Warnings...)
	}
	return v, nil
}
