// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package rest

import (
	"context"
	"fmt"
	"net/http"
	"time"

	"github.com/weftnet/weft/internal/wake"
)

// maxRefused is the number of 422 responses for an unchanged annotation after which the patch counts as
// invalid rather than conflicting.
const maxRefused = 3

// An AnnotationUpdate changes a pod annotation that other programs also write.
type AnnotationUpdate struct {
	Name string
	// Value computes the new value. An absent annotation counts as "".
	Value func(old string) string
	// Get reads the pod again. It must fail if the pod was replaced.
	Get func(context.Context) (Meta, error)
	// Patch sends a JSON patch to pods/status, which needs no permission to change the pod's spec.
	Patch func(context.Context, []Op) error
}

// Apply makes the update, starting from pod, which may be out of date. Its Annotations must be nil only if
// it has none at all. Nothing is sent if the value is unchanged. Conflicts are retried until ctx ends.
func (u AnnotationUpdate) Apply(ctx context.Context, pod Meta) error {
	backoff := wake.Backoff{Min: 50 * time.Millisecond, Max: 2 * time.Second, Jitter: 0.25}
	var conflict error
	for unchanged := 0; ; {
		old, existed := pod.Annotations[u.Name]
		value := u.Value(old)
		if value == old {
			return nil
		}
		err := u.Patch(ctx, annotationPatch(pod, u.Name, value))
		code := Code(err)
		if code != http.StatusConflict && code != http.StatusUnprocessableEntity { // 422 is a failed test
			return lateConflict(ctx, err, conflict)
		}
		conflict = err
		if !backoff.Wait(ctx) {
			return lateConflict(ctx, err, conflict)
		}
		if pod, err = u.Get(ctx); err != nil {
			return lateConflict(ctx, err, conflict)
		}
		unchanged++
		if now, exists := pod.Annotations[u.Name]; now != old || exists != existed {
			unchanged = 0
		}
		if unchanged >= maxRefused && code == http.StatusUnprocessableEntity {
			return conflict
		}
	}
}

// lateConflict returns the conflict that caused a retry if the retry ran out of time, and otherwise err.
func lateConflict(ctx context.Context, err, conflict error) error {
	if err == nil || conflict == nil || ctx.Err() == nil {
		return err
	}
	return fmt.Errorf("timed out retrying the patch; last error: %w", conflict)
}

// annotationPatch returns a patch that applies only if the pod's UID and the annotation are unchanged.
func annotationPatch(pod Meta, name, value string) []Op {
	patch := []Op{{"test", "/metadata/uid", pod.UID}}
	path := Pointer("metadata", "annotations", name)
	switch old, exists := pod.Annotations[name]; {
	case exists:
		return append(patch, Op{"test", path, old}, Op{"replace", path, value})
	case pod.Annotations != nil:
		return append(patch, Op{"test", path, nil}, Op{"add", path, value})
	}
	const all = "/metadata/annotations" // the patch must create the map
	return append(patch, Op{"test", all, nil}, Op{"add", all, map[string]string{name: value}})
}
