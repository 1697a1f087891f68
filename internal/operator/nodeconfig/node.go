// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package nodeconfig

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/weftnet/weft/api/v2alpha1"
	"github.com/weftnet/weft/internal/operator/nodeconfig/assign"
)

// node reconciles one node config.
func (l *leader) node(ctx context.Context, name string) error {
	decision, governor, existing := l.store.node(name)
	var spec *v2alpha1.CiliumNetworkDriverNodeConfigSpec
	if governor != nil {
		spec = governor.Spec.Spec
	}
	step, err := assign.Plan(decision, spec, existing)
	if err != nil { // a retry cannot help
		l.cfg.Log.WarnContext(ctx, "cannot restore the original CiliumNetworkDriverNodeConfig; leaving it unchanged", "node", name, "error", err)
		l.event(existing, corev1.EventTypeWarning, "AdoptedSpecInvalid", "Restore", err.Error())
		return nil
	}

	if step.Do == assign.Delete || step.Do == assign.Restore {
		wait, err := l.wait(ctx, decision)
		if err != nil {
			return err
		}
		if wait > 0 {
			l.queue.AddAfter(key{name: name}, wait)
			return nil
		}
	}

	switch step.Do {
	case assign.Nothing:
		return nil
	case assign.Apply:
		err = l.apply(ctx, step, existing)
	case assign.Restore:
		err = l.restore(ctx, step.Want, existing)
	case assign.Delete:
		at := client.Preconditions{UID: &existing.UID, ResourceVersion: &existing.ResourceVersion}
		err = l.wrote("delete", client.IgnoreNotFound(l.client.Delete(ctx, existing.DeepCopy(), at)))
	}
	if err != nil {
		return fmt.Errorf("%s of node %s: %w", v2alpha1.NodeConfigKind, name, err)
	}
	l.cfg.Log.InfoContext(ctx, "reconciled node config", "node", name, "did", string(step.Do), "why", step.Why)
	return nil
}

// stableChecks is how many check intervals must pass without node changes before a missing CiliumNode
// counts as a deleted node. By then watchKind has noticed a change of kind.
const stableChecks = 3

// wait returns how long to delay releasing the config of a missing CiliumNode. All CiliumNodes vanish
// when their CRD is removed, and they appear one by one during an install. A node that still has a
// core Node must keep its config through both.
func (l *leader) wait(ctx context.Context, d assign.Decision) (time.Duration, error) {
	if l.kind != ciliumNode || d.Exists {
		return 0, nil
	}
	left := stableChecks*l.cfg.PollInterval - l.stableFor()
	if left <= 0 {
		return 0, nil
	}
	nodes := &metav1.PartialObjectMetadataList{}
	nodes.SetGroupVersionKind(coreNode.gvk())
	if err := l.client.List(ctx, nodes, client.MatchingFields{"metadata.name": d.Node}, client.Limit(1)); err != nil {
		return 0, fmt.Errorf("get node %s: %w", d.Node, err)
	}
	if len(nodes.Items) == 0 {
		return 0, nil
	}
	return left, nil
}

// wrote counts a write request.
func (l *leader) wrote(verb string, err error) error {
	l.cfg.Metrics.Wrote(verb, err)
	return err
}

// apply creates or updates a node config and preserves other writers' metadata.
func (l *leader) apply(ctx context.Context, step assign.Step, existing *nodeConfig) error {
	want := step.Want
	if existing == nil {
		// Create rather than apply, so that a config a user just created is not overwritten.
		return l.wrote("create", l.client.Create(ctx, want.DeepCopy(), client.FieldOwner(assign.Manager)))
	}

	at := want.DeepCopy()
	at.UID, at.ResourceVersion = existing.UID, existing.ResourceVersion
	if step.Adopts {
		stored, err := l.stored(ctx, existing)
		if err != nil {
			return err
		}
		kept, err := json.Marshal(specOf(stored))
		if err != nil {
			return fmt.Errorf("save the original spec: %w", err)
		}
		at.Annotations[assign.Adopted] = string(kept)
	}

	body, err := json.Marshal(at)
	if err != nil {
		return fmt.Errorf("encode: %w", err)
	}
	got := rawConfig()
	got.SetName(want.Name)
	err = l.wrote("apply", l.client.Patch(ctx, got, client.RawPatch(types.ApplyPatchType, body), client.FieldOwner(assign.Manager), client.ForceOwnership))
	if err == nil {
		err = l.clear(ctx, got, &want.Spec)
	}
	if err == nil && step.Adopts {
		l.event(existing, corev1.EventTypeNormal, "Adopted", "Adopt",
			want.Annotations[assign.Cluster]+" now applies to this node; the original spec is saved in the annotation "+assign.Adopted)
	}
	return err
}

// clear removes values that other field managers set in known spec fields, which an apply leaves in
// place. Fields from newer API versions are kept.
func (l *leader) clear(ctx context.Context, got *unstructured.Unstructured, want *v2alpha1.CiliumNetworkDriverNodeConfigSpec) error {
	is, err := assign.Typed(specOf(got))
	if err != nil || assign.Same(is, want) {
		return err
	}
	raw, err := assign.Raw(want)
	if err != nil {
		return err
	}
	if got.Object["spec"], err = assign.Overlay(specOf(got), raw); err != nil {
		return err
	}
	return l.wrote("update", l.client.Update(ctx, got, client.FieldOwner(assign.Manager)))
}

func rawConfig() *unstructured.Unstructured {
	o := &unstructured.Unstructured{}
	o.SetGroupVersionKind(v2alpha1.GroupVersion().WithKind(v2alpha1.NodeConfigKind))
	return o
}

func specOf(o *unstructured.Unstructured) assign.Spec {
	spec, _ := o.Object["spec"].(assign.Spec)
	return spec
}

// stored reads a node config including unknown fields. It returns a conflict if the object changed
// since it was cached.
func (l *leader) stored(ctx context.Context, existing *nodeConfig) (*unstructured.Unstructured, error) {
	list := &unstructured.UnstructuredList{}
	list.SetGroupVersionKind(v2alpha1.GroupVersion().WithKind(v2alpha1.NodeConfigKind + "List"))
	if err := l.client.List(ctx, list, client.MatchingFields{"metadata.name": existing.Name}, client.Limit(1)); err != nil {
		return nil, fmt.Errorf("read current version: %w", err)
	}
	for i := range list.Items {
		if o := &list.Items[i]; o.GetUID() == existing.UID && o.GetResourceVersion() == existing.ResourceVersion {
			return o, nil
		}
	}
	return nil, apierrors.NewConflict(schema.GroupResource{Group: v2alpha1.Group, Resource: v2alpha1.NodeConfigResource}, existing.Name,
		errors.New("the object changed since it was cached"))
}

// restore puts back the adopted spec and removes the operator's label and annotations.
func (l *leader) restore(ctx context.Context, want, existing *nodeConfig) error {
	back, err := l.stored(ctx, existing)
	if err != nil {
		return err
	}
	kept, err := assign.ParseAdopted(existing.Annotations[assign.Adopted])
	if err != nil {
		return err
	}
	if back.Object["spec"], err = assign.Overlay(specOf(back), kept); err != nil {
		return err
	}
	back.SetLabels(want.Labels)
	back.SetAnnotations(want.Annotations)
	err = l.wrote("update", l.client.Update(ctx, back, client.FieldOwner(assign.Manager)))
	switch {
	case apierrors.IsNotFound(err):
		return nil // the watch will report the deletion
	case err == nil:
		l.event(existing, corev1.EventTypeNormal, "Restored", "Restore", "no cluster configuration applies to this node; restored its original spec")
	}
	return err
}
