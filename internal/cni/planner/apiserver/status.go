// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package apiserver

import (
	"context"
	"errors"

	"github.com/weftnet/weft/internal/cni/cnierr"
	"github.com/weftnet/weft/internal/cni/planner"
	"github.com/weftnet/weft/internal/kube/rest"
)

// Annotate implements planner.Reporter.
func (s *Source) Annotate(ctx context.Context, pod planner.PodRef, annotation string, value func(old string) string) error {
	meta, err := s.matchingPod(ctx, pod, s.cachedPod(pod.Namespace, pod.Name))
	if err != nil {
		return err
	}
	err = rest.AnnotationUpdate{
		Name:  annotation,
		Value: value,
		Get:   func(ctx context.Context) (rest.Meta, error) { return s.matchingPod(ctx, pod, nil) },
		Patch: func(ctx context.Context, patch []rest.Op) error {
			patched, err := s.client.PatchPod(ctx, pod.Namespace, pod.Name, "status", patch)
			if err != nil {
				return err
			}
			s.keep(patched)
			return nil
		},
	}.Apply(ctx, meta)
	if _, described := errors.AsType[*cnierr.Error](err); described || err == nil {
		return err
	}
	return Wrap(pod.String(), "annotation "+annotation, err)
}

// matchingPod returns o's metadata if it has the pod's UID. Otherwise it reads the pod again, and fails
// if the UID still differs.
func (s *Source) matchingPod(ctx context.Context, pod planner.PodRef, o *rest.Object) (rest.Meta, error) {
	if o == nil || o.Meta.UID != pod.UID {
		var err error
		if o, err = s.readPod(ctx, pod.Namespace, pod.Name); err != nil {
			return rest.Meta{}, err
		}
	}
	if pod.UID != "" && o.Meta.UID != pod.UID {
		return rest.Meta{}, cnierr.New(cnierr.TryLater, pod.String(), "metadata.uid", "is %s, but the sandbox belongs to %s; the pod was recreated",
			cnierr.Quote(o.Meta.UID), cnierr.Quote(pod.UID))
	}
	return o.Meta, nil
}
