// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package apiserver

import (
	"context"
	"time"

	"github.com/weftnet/weft/internal/cni/planner"
	"github.com/weftnet/weft/internal/kube/rest"
)

// eventTimeout limits one event request.
const eventTimeout = 10 * time.Second

// Emit implements planner.Reporter.
func (s *Source) Emit(pod planner.PodRef, e planner.Event) {
	now := time.Now()
	s.events.Go(func() {
		ctx, cancel := context.WithTimeout(s.eventCtx, eventTimeout)
		defer cancel()
		// Events are best effort; the runtime receives any error directly.
		_ = s.client.CreateEvent(ctx, &rest.Event{
			About:   rest.PodReference(pod.Namespace, pod.Name, pod.UID),
			Type:    e.Type(),
			Reason:  e.Reason,
			Message: e.Message,
			Detail:  e.Detail,
			Time:    now,
		})
	})
}
