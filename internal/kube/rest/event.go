// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package rest

import (
	"context"
	"encoding/json"
	"fmt"
	"hash/fnv"
	"net/http"
	"strings"
	"time"
)

// EventWindow is the interval in which identical events, such as those from the kubelet's retries, are
// created only once. The intervals follow the wall clock.
const EventWindow = 10 * time.Minute

// EventName returns the same name for identical events about an object within one EventWindow, so that
// the API server deduplicates them even across processes.
func EventName(object, uid, reason, message string, at time.Time) string {
	const maxObjectName = 200 // keeps the event's name within 253 bytes
	h := fnv.New64a()
	fmt.Fprintf(h, "%s\x00%s\x00%s\x00%d", uid, reason, message, at.Truncate(EventWindow).Unix())
	return fmt.Sprintf("%s.weft-%x", strings.TrimRight(object[:min(len(object), maxObjectName)], "-."), h.Sum(nil))
}

// Event is a core/v1 event about a pod.
type Event struct {
	Namespace string
	Name      string // creating an existing name returns 409, which deduplicates events
	PodName   string
	PodUID    string
	Type      string // Normal, Warning
	Reason    string
	Message   string // at most 1 KiB
	Component string
	Host      string // node
	Time      time.Time
}

// CreateEvent creates an event without retries.
func (c *Client) CreateEvent(ctx context.Context, e Event) error {
	r := call{
		verb: "create", object: "event of pod " + e.Namespace + "/" + e.PodName, method: http.MethodPost,
		path: []string{"api", "v1", "namespaces", e.Namespace, "events"}, contentType: "application/json", once: true,
	}
	at := e.Time.UTC().Format(time.RFC3339)
	body, err := json.Marshal(map[string]any{
		"apiVersion": "v1", "kind": "Event",
		"metadata":       map[string]any{"namespace": e.Namespace, "name": e.Name},
		"involvedObject": map[string]any{"apiVersion": "v1", "kind": "Pod", "namespace": e.Namespace, "name": e.PodName, "uid": e.PodUID},
		"type":           e.Type, "reason": e.Reason, "message": e.Message,
		"source":         map[string]any{"component": e.Component, "host": e.Host},
		"firstTimestamp": at, "lastTimestamp": at, "count": 1,
	})
	if err != nil {
		return c.failed(r, nil, fmt.Errorf("encode event: %w", err))
	}
	r.body = body
	return c.do(ctx, r, nil)
}
