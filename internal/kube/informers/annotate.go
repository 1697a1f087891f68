// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package informers

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/weftnet/weft/internal/kube/rest"
)

// ErrReplaced means that the pod was deleted and recreated under the same name.
var ErrReplaced = errors.New("the pod was replaced by another with the same name")

// Annotate sets one of KeptAnnotations to value(old), where old is "" if it is absent. After a
// conflict it calls value again, until ctx ends. The caller retries other errors.
//
// The first attempt uses the cached pod, so the usual cost is one request, or none if the value is
// unchanged.
func (c *Cluster) Annotate(ctx context.Context, ref Ref, annotation string, value func(old string) string) error {
	if !slices.Contains(KeptAnnotations(), annotation) {
		return fmt.Errorf("%s: annotation %s is not cached", ref, annotation)
	}
	update := rest.AnnotationUpdate{
		Name:  annotation,
		Value: value,
		Get:   func(ctx context.Context) (rest.Meta, error) { return c.liveMeta(ctx, ref) },
		Patch: func(ctx context.Context, patch []rest.Op) error {
			return c.patchStatus(ctx, ref, types.JSONPatchType, patch)
		},
	}
	if p, ok := c.Pod(ref.Namespace, ref.Name); ok && p.UID == ref.UID {
		return update.Apply(ctx, p.meta())
	}
	meta, err := c.liveMeta(ctx, ref)
	if err != nil {
		return err
	}
	return update.Apply(ctx, meta)
}

func (p *Pod) meta() rest.Meta {
	if p.annotated && p.Annotations == nil {
		return rest.Meta{UID: p.UID, Annotations: map[string]string{}}
	}
	return rest.Meta{UID: p.UID, Annotations: p.Annotations}
}

// liveMeta gets the pod from the API server and verifies its UID.
func (c *Cluster) liveMeta(ctx context.Context, ref Ref) (rest.Meta, error) {
	p, err := c.LivePod(ctx, ref.Namespace, ref.Name)
	switch {
	case err != nil:
		return rest.Meta{}, err
	case p.UID != ref.UID:
		return rest.Meta{}, fmt.Errorf("%s with UID %s: %w", ref, ref.UID, ErrReplaced)
	}
	return p.meta(), nil
}

// patchStatus sends one patch of pods/status and caches the response.
func (c *Cluster) patchStatus(ctx context.Context, ref Ref, kind types.PatchType, patch any) error {
	body, err := json.Marshal(patch)
	if err != nil {
		return fmt.Errorf("encode patch: %w", err)
	}
	ctx, cancel := context.WithTimeout(ctx, rest.WriteTimeout)
	defer cancel()
	answer := &corev1.Pod{}
	err = c.pods.Client.Patch(kind).Namespace(ref.Namespace).Resource("pods").Name(ref.Name).SubResource("status").
		Body(body).MaxRetries(0).Do(ctx).Into(answer)
	if err != nil {
		return c.api.Error("patch", "pods/status of "+ref.String(), err)
	}
	c.pods.Refresh(answer)
	return nil
}

// OverwriteAnnotation sets an annotation that has no other writer. Unlike Annotate it
// does not use the cache and does not retry.
func (c *Cluster) OverwriteAnnotation(ctx context.Context, namespace, pod, annotation, value string) error {
	patch := map[string]metav1.ObjectMeta{"metadata": {Annotations: map[string]string{annotation: value}}}
	return c.patchStatus(ctx, Ref{Namespace: namespace, Name: pod}, types.MergePatchType, patch)
}
