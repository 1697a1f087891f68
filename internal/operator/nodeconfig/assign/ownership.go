// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package assign

import (
	"encoding/json"
	"fmt"
	"maps"

	"k8s.io/apimachinery/pkg/api/equality"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/weftnet/weft/api/v2alpha1"
)

// This file decides whether to apply, restore, delete or keep a node config. It does no I/O.
//
// A node config without the Cluster annotation belongs to a user and is never deleted. When a cluster
// config adopts it, its spec is saved in an annotation and restored later. Fields from newer API
// versions are preserved. Frozen and up-to-date objects are not written.

// Label and annotations on managed node configs.
const (
	// Manager is the operator's name as a field manager, and the value of ManagedBy.
	Manager = "weft-operator"
	// ManagedBy is the label of every object that the operator governs.
	ManagedBy = "app.kubernetes.io/managed-by"
	// Cluster is the annotation that names the cluster configuration.
	Cluster = "networkdriver.cilium.io/cluster-config"
	// Adopted is the annotation that holds a user's original spec as JSON.
	Adopted = "networkdriver.cilium.io/adopted-spec"
)

// Owner returns the cluster config that manages o, or "". It reads the annotation because other tools
// also set the ManagedBy label.
func Owner(o metav1.Object) string { return o.GetAnnotations()[Cluster] }

func labelled(o metav1.Object) bool { return o.GetLabels()[ManagedBy] == Manager }

// Do is the action of a Step. The zero value is invalid.
type Do string

// Actions.
const (
	Nothing Do = "nothing"
	Apply   Do = "apply"   // create or update
	Restore Do = "restore" // put back the adopted spec
	Delete  Do = "delete"
)

// Step is the planned action for one node config.
type Step struct {
	Do Do
	// Want is the object that Apply and Restore write: name, labels, annotations and spec.
	Want *v2alpha1.CiliumNetworkDriverNodeConfig
	// Adopts means that Apply must first save the user's complete spec in the Adopted annotation.
	Adopts bool
	// Why is the reason, for logs.
	Why string
}

// Plan returns the step for a node. spec is read only if the node is governed. existing is nil if the
// node has no config.
func Plan(d Decision, spec *v2alpha1.CiliumNetworkDriverNodeConfigSpec, existing *v2alpha1.CiliumNetworkDriverNodeConfig) (Step, error) {
	switch d.State {
	case Governed:
		return govern(d, spec, existing), nil
	case Frozen:
		return Step{Do: Nothing, Why: fmt.Sprintf("%s is conflicting or invalid, so its nodes keep their current configuration", d.Config)}, nil
	case Unselected, Conflicting, Wrong:
	}
	return release(existing)
}

func govern(d Decision, spec *v2alpha1.CiliumNetworkDriverNodeConfigSpec, existing *v2alpha1.CiliumNetworkDriverNodeConfig) Step {
	want := &v2alpha1.CiliumNetworkDriverNodeConfig{
		APIVersion: v2alpha1.Group + "/" + v2alpha1.Version, Kind: v2alpha1.NodeConfigKind,
		Name:        d.Node,
		Labels:      map[string]string{ManagedBy: Manager},
		Annotations: map[string]string{Cluster: d.Config},
		Spec:        *spec,
	}
	why := fmt.Sprintf("%s applies to the node", d.Config)
	switch {
	case existing == nil:
		return Step{Do: Apply, Want: want, Why: why}
	case Owner(existing) == "" && existing.Annotations[Adopted] == "":
		why += "; the manually created spec is saved in an annotation"
		return Step{Do: Apply, Want: want, Adopts: true, Why: why}
	default:
		if adopted, ok := existing.Annotations[Adopted]; ok {
			want.Annotations[Adopted] = adopted
		}
	}
	if Owner(existing) == d.Config && labelled(existing) && Same(&existing.Spec, &want.Spec) {
		return Step{Do: Nothing, Why: why}
	}
	return Step{Do: Apply, Want: want, Why: why}
}

// Same compares two specs after applying defaults.
func Same(a, b *v2alpha1.CiliumNetworkDriverNodeConfigSpec) bool {
	if equality.Semantic.DeepEqual(a, b) {
		return true
	}
	a, b = a.DeepCopy(), b.DeepCopy()
	a.SetDefaults()
	b.SetDefaults()
	return equality.Semantic.DeepEqual(a, b)
}

// release plans for a node that no cluster config governs.
func release(existing *v2alpha1.CiliumNetworkDriverNodeConfig) (Step, error) {
	if existing == nil || Owner(existing) == "" {
		return Step{Do: Nothing, Why: "no cluster configuration applies to the node"}, nil
	}
	adopted, ok := existing.Annotations[Adopted]
	if !ok {
		return Step{Do: Delete, Why: fmt.Sprintf("%s no longer applies to the node", Owner(existing))}, nil
	}
	want := &v2alpha1.CiliumNetworkDriverNodeConfig{
		APIVersion: v2alpha1.Group + "/" + v2alpha1.Version, Kind: v2alpha1.NodeConfigKind,
		Name: existing.Name, Labels: maps.Clone(existing.Labels), Annotations: maps.Clone(existing.Annotations),
	}
	if err := json.Unmarshal([]byte(adopted), &want.Spec); err != nil {
		return Step{}, fmt.Errorf("annotation %s of %s: %w; fix or remove the annotation", Adopted, existing.Name, err)
	}
	if labelled(existing) {
		delete(want.Labels, ManagedBy)
	}
	delete(want.Annotations, Cluster)
	delete(want.Annotations, Adopted)
	return Step{Do: Restore, Want: want, Why: fmt.Sprintf("%s no longer applies to the node; restoring the manually created spec", Owner(existing))}, nil
}
