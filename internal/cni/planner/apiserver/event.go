// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package apiserver

import (
	"context"
	"encoding/binary"
	"encoding/hex"
	"hash/fnv"
	"strings"
	"time"

	"github.com/weftnet/weft/internal/cni/planner"
	"github.com/weftnet/weft/internal/kube/rest"
)

const (
	// eventTimeout limits one event request.
	eventTimeout = 10 * time.Second
	// eventEvery is the interval in which identical events from the kubelet's retries are merged.
	eventEvery = 10 * time.Minute

	maxPodName = 200 // keeps the event name within 253 bytes
)

// Emit implements planner.Reporter.
func (s *Source) Emit(pod planner.PodRef, e planner.Event) {
	now := time.Now()
	s.events.Go(func() {
		ctx, cancel := context.WithTimeout(s.eventCtx, eventTimeout)
		defer cancel()
		// Events are best effort; the runtime receives any error directly. A 409 means that the event
		// already exists.
		_ = s.client.CreateEvent(ctx, rest.Event{
			Namespace: pod.Namespace, Name: eventName(pod, e, now), PodName: pod.Name, PodUID: pod.UID,
			Type: e.Type(), Reason: e.Reason, Message: e.Message, Component: "weft", Time: now,
		})
	})
}

// eventName returns the same name for identical events within eventEvery, so the API server
// deduplicates them.
func eventName(pod planner.PodRef, e planner.Event, at time.Time) string {
	h := fnv.New64a()
	for _, part := range []string{pod.UID, e.Reason, e.Message} {
		_, _ = h.Write([]byte(part + "\x00"))
	}
	_ = binary.Write(h, binary.BigEndian, at.Truncate(eventEvery).Unix())
	name := pod.Name[:min(len(pod.Name), maxPodName)]
	return strings.TrimRight(name, "-.") + ".weft-" + hex.EncodeToString(h.Sum(nil))
}
