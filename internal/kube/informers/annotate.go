// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package informers

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/weftnet/weft/internal/kube/rest"
	"github.com/weftnet/weft/internal/wake"
)

const (
	// Backoff after a conflict with another writer.
	minConflictBackoff = 50 * time.Millisecond
	maxConflictBackoff = 2 * time.Second
	// maxRefused limits retries while the annotation stays unchanged. Beyond it, the patch itself is
	// the problem.
	maxRefused = 3
)

// ErrReplaced means that the pod was deleted and recreated under the same name.
var ErrReplaced = errors.New("the pod was replaced by another with the same name") //nolint:gochecknoglobals // a sentinel

// Annotate sets one of KeptAnnotations to value(old), where old is "" if it is absent. After a
// conflict it calls value again, until ctx ends. The caller retries other errors.
//
// The first attempt uses the cached pod, so the usual cost is one request, or none if the value is
// unchanged. The request is a JSON patch of pods/status, which can change metadata without permission
// to change the pod's spec.
func (c *Cluster) Annotate(ctx context.Context, ref Ref, annotation string, value func(old string) string) error {
	if !slices.Contains(KeptAnnotations(), annotation) {
		return fmt.Errorf("%s: annotation %s is not cached", ref, annotation)
	}
	p, ok := c.Pod(ref.Namespace, ref.Name)
	if !ok || p.UID != ref.UID {
		var err error
		if p, err = c.getByRef(ctx, ref); err != nil {
			return err
		}
	}
	unchanged := 0 // consecutive rejections with the same old value
	var conflict error
	for wait := minConflictBackoff; ; wait = min(2*wait, maxConflictBackoff) {
		refused, err := c.patch(ctx, p, annotation, value)
		if err != nil || refused == nil {
			return retryError(ctx, err, conflict)
		}
		if conflict = refused; !pause(ctx, wait) {
			return refused
		}
		next, err := c.getByRef(ctx, ref)
		if err != nil {
			return retryError(ctx, err, conflict)
		}
		if unchanged++; !equal(p, next, annotation) {
			unchanged = 0
		}
		if unchanged >= maxRefused && rest.Code(refused) == http.StatusUnprocessableEntity {
			return refused
		}
		p = next
	}
}

// retryError returns the conflict that caused a retry if the retry ran out of time, and otherwise err.
func retryError(ctx context.Context, err, conflict error) error {
	if err != nil && conflict != nil && ctx.Err() != nil {
		return conflict
	}
	return err
}

// getByRef gets the pod from the API server and verifies its UID.
func (c *Cluster) getByRef(ctx context.Context, ref Ref) (*Pod, error) {
	p, err := c.LivePod(ctx, ref.Namespace, ref.Name)
	if err == nil && p.UID != ref.UID {
		return nil, fmt.Errorf("%s with UID %s: %w", ref, ref.UID, ErrReplaced)
	}
	return p, err
}

// pause sleeps with jitter. It returns false if ctx ended.
func pause(ctx context.Context, wait time.Duration) bool {
	return wake.Pause(ctx, wait+rand.N(wait/4))
}

// patch makes one attempt. A non-nil refused means that p is probably out of date.
func (c *Cluster) patch(ctx context.Context, p *Pod, annotation string, value func(string) string) (refused, err error) {
	old := p.Annotations[annotation]
	want := value(old)
	if old == want {
		return nil, nil
	}
	body, err := json.Marshal(statusPatch(p, annotation, want))
	if err != nil {
		return nil, fmt.Errorf("encode patch: %w", err)
	}
	ctx, cancel := context.WithTimeout(ctx, liveTimeout)
	defer cancel()
	answer := &corev1.Pod{}
	err = c.core.Patch(types.JSONPatchType).Namespace(p.Namespace).Resource("pods").Name(p.Name).SubResource("status").
		Body(body).MaxRetries(0).Do(ctx).Into(answer)
	err = c.failed("patch", "pods/status of "+p.Ref().String(), err)
	switch code := rest.Code(err); {
	case code == http.StatusConflict || code == http.StatusUnprocessableEntity:
		return err, nil
	case code == http.StatusForbidden:
		return nil, fmt.Errorf("the agent lacks the RBAC permission patch on pods/status: %w", err)
	case err != nil:
		return nil, err
	}
	row, err := trimPod(answer)
	if err != nil {
		return nil, err
	}
	c.pods.refresh(row)
	return nil, nil
}

func equal(a, b *Pod, annotation string) bool {
	valueA, inA := a.Annotations[annotation]
	valueB, inB := b.Annotations[annotation]
	return valueA == valueB && inA == inB
}

// statusPatch builds a patch that applies only if the UID and the old value still match.
func statusPatch(p *Pod, annotation, value string) []rest.Op {
	patch := []rest.Op{{Op: "test", Path: "/metadata/uid", Value: p.UID}}
	path := rest.Pointer("metadata", "annotations", annotation)
	old, exists := p.Annotations[annotation]
	switch {
	case exists:
		return append(patch, rest.Op{Op: "test", Path: path, Value: old}, rest.Op{Op: "replace", Path: path, Value: value})
	case p.annotated:
		return append(patch, rest.Op{Op: "test", Path: path}, rest.Op{Op: "add", Path: path, Value: value})
	}
	// The pod has no annotations, so the patch must create the map.
	all := rest.Pointer("metadata", "annotations")
	return append(patch, rest.Op{Op: "test", Path: all}, rest.Op{Op: "add", Path: all, Value: map[string]string{annotation: value}})
}

// OverwriteAnnotation sets an annotation that has no other writer. Unlike Annotate it
// does not use the cache and does not retry.
func (c *Cluster) OverwriteAnnotation(ctx context.Context, namespace, pod, annotation, value string) error {
	body, err := json.Marshal(map[string]metav1.ObjectMeta{"metadata": {Annotations: map[string]string{annotation: value}}})
	if err != nil {
		return fmt.Errorf("encode patch: %w", err)
	}
	ctx, cancel := context.WithTimeout(ctx, liveTimeout)
	defer cancel()
	err = c.core.Patch(types.MergePatchType).Namespace(namespace).Resource("pods").Name(pod).SubResource("status").
		Body(body).MaxRetries(0).Do(ctx).Error()
	return c.failed("patch", "pods/status of pod "+namespace+"/"+pod, err)
}
