// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package apiserver

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net/http"
	"time"

	"github.com/weftnet/weft/internal/cni/cnierr"
	"github.com/weftnet/weft/internal/cni/plan"
	"github.com/weftnet/weft/internal/cni/planner"
	"github.com/weftnet/weft/internal/kube/rest"
)

const (
	// The backoff after a conflict doubles from firstWait to lastWait.
	firstWait = 50 * time.Millisecond
	lastWait  = 2 * time.Second
	// maxRefused is the number of 422 responses for an unchanged annotation after which the patch
	// counts as invalid rather than conflicting.
	maxRefused = 3
)

// Annotate implements planner.Reporter. It patches pods/status, which can change metadata without
// permission to modify pods, and retries conflicts until ctx ends.
func (s *Source) Annotate(ctx context.Context, pod planner.PodRef, annotation string, value func(old string) string) error {
	field := "annotation " + annotation
	s.mu.Lock()
	o := s.pods[plan.NADRef{Namespace: pod.Namespace, Name: pod.Name}]
	s.mu.Unlock()
	unchanged := 0 // consecutive rejections with the same old value
	for wait := firstWait; ; wait = min(2*wait, lastWait) {
		var err error
		if o, err = s.matchingPod(ctx, pod, o); err != nil {
			return err
		}
		refused, err := s.patch(ctx, o, annotation, value)
		switch {
		case err != nil:
			return s.wrap(pod.String(), field, err)
		case refused == nil:
			return nil
		case !pause(ctx, wait):
			return s.wrap(pod.String(), field, timedOut(refused))
		}
		next, err := s.readPod(ctx, pod.Namespace, pod.Name)
		switch {
		case ctx.Err() != nil:
			return s.wrap(pod.String(), field, timedOut(refused))
		case err != nil:
			return err
		}
		if unchanged++; !equal(o, next, annotation) {
			unchanged = 0
		}
		if unchanged >= maxRefused && rest.Code(refused) == http.StatusUnprocessableEntity {
			return s.wrap(pod.String(), field, refused)
		}
		o = next
	}
}

// matchingPod returns o if it has the pod's UID. Otherwise it reads the pod again, and fails if the
// UID still differs.
func (s *Source) matchingPod(ctx context.Context, pod planner.PodRef, o *rest.Object) (*rest.Object, error) {
	if o == nil || o.Meta.UID != pod.UID {
		var err error
		if o, err = s.readPod(ctx, pod.Namespace, pod.Name); err != nil {
			return nil, err
		}
	}
	if pod.UID != "" && o.Meta.UID != pod.UID {
		return nil, cnierr.New(cnierr.TryLater, pod.String(), "metadata.uid", "is %s, but the sandbox belongs to %s; the pod was recreated",
			cnierr.Quote(o.Meta.UID), cnierr.Quote(pod.UID))
	}
	return o, nil
}

// patch updates the annotation if it differs. refused is set if o may be stale.
func (s *Source) patch(ctx context.Context, o *rest.Object, annotation string, value func(string) string) (refused, err error) {
	old, exists := o.Meta.Annotations[annotation]
	want := value(old)
	if exists && old == want {
		return nil, nil
	}
	patched, err := s.client.PatchPod(ctx, o.Meta.Namespace, o.Meta.Name, "status", statusPatch(o, annotation, want))
	switch code := rest.Code(err); {
	case err == nil:
		s.keep(patched)
		return nil, nil
	case code == http.StatusConflict || code == http.StatusUnprocessableEntity:
		return err, nil
	}
	return nil, err
}

// pause waits with jitter and returns false if ctx ends first.
func pause(ctx context.Context, wait time.Duration) bool {
	select {
	case <-ctx.Done():
		return false
	case <-time.After(wait + rand.N(wait/4)):
		return true
	}
}

func equal(a, b *rest.Object, annotation string) bool {
	valueA, inA := a.Meta.Annotations[annotation]
	valueB, inB := b.Meta.Annotations[annotation]
	return valueA == valueB && inA == inB
}

// timedOut quotes the last rejection without wrapping it, so that it is classified as temporary.
func timedOut(err error) error {
	return fmt.Errorf("timed out retrying the patch; last error: %s", err.Error())
}

// statusPatch returns a JSON patch that applies only if the pod's UID and the annotation are
// unchanged.
func statusPatch(o *rest.Object, annotation, value string) []rest.Op {
	patch := []rest.Op{{Op: "test", Path: "/metadata/uid", Value: o.Meta.UID}}
	path := rest.Pointer("metadata", "annotations", annotation)
	old, exists := o.Meta.Annotations[annotation]
	switch {
	case exists:
		return append(patch, rest.Op{Op: "test", Path: path, Value: old}, rest.Op{Op: "replace", Path: path, Value: value})
	case len(o.Meta.Annotations) > 0:
		return append(patch, rest.Op{Op: "test", Path: path}, rest.Op{Op: "add", Path: path, Value: value})
	}
	// The pod has no annotations map yet.
	all := rest.Pointer("metadata", "annotations")
	return append(patch, rest.Op{Op: "test", Path: all}, rest.Op{Op: "add", Path: all, Value: map[string]string{annotation: value}})
}
