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
		// Events are best effort; the runtime receives any error directly. A 409 means that the event
		// already exists.
		_ = s.client.CreateEvent(ctx, rest.Event{
			Namespace: pod.Namespace, Name: rest.EventName(pod.Name, pod.UID, e.Reason, e.Message, now), PodName: pod.Name, PodUID: pod.UID,
			Type: e.Type(), Reason: e.Reason, Message: e.Message, Component: "weft", Time: now,
		})
	})
}
