// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package rest

import (
	"cmp"
	"context"
	"fmt"
	"hash/fnv"
	"net/http"
	"strings"
	"time"

	"github.com/weftnet/weft/internal/cause"
	"github.com/weftnet/weft/internal/errtext"
)

// EventWindow is the interval in which identical events, such as those from the kubelet's retries, are
// created only once. The intervals follow the wall clock.
const EventWindow = 10 * time.Minute

// Reference names the object of an event.
type Reference struct {
	APIVersion      string `json:"apiVersion,omitempty"`
	Kind            string `json:"kind,omitempty"`
	Namespace       string `json:"namespace,omitempty"`
	Name            string `json:"name,omitempty"`
	UID             string `json:"uid,omitempty"`
	ResourceVersion string `json:"resourceVersion,omitempty"`
}

// PodReference returns the Reference of a pod.
func PodReference(namespace, name, uid string) Reference {
	return Reference{APIVersion: "v1", Kind: "Pod", Namespace: namespace, Name: name, UID: uid}
}

// Event is a core/v1 event.
type Event struct {
	About   Reference
	Type    string // Normal or Warning
	Reason  string
	Message string       // for people; truncated to 1 KiB
	Detail  cause.Detail // for programs; sent as annotations
	Host    string       // the node
	Time    time.Time
}

// Name is the same for identical events about an object within one EventWindow, so that the API server
// deduplicates them even across processes.
func (e *Event) Name() string {
	const maxObjectName = 200 // keeps the event's name within 253 bytes
	h := fnv.New64a()
	fmt.Fprintf(h, "%s\x00%s\x00%s\x00%d", e.About.UID, e.Reason, e.Message, e.Time.Truncate(EventWindow).Unix())
	return fmt.Sprintf("%s.weft-%x", strings.TrimRight(e.About.Name[:min(len(e.About.Name), maxObjectName)], "-."), h.Sum(nil))
}

// CreateEvent creates an event without retries. An event that already exists is not an error.
func (c *Client) CreateEvent(ctx context.Context, e *Event) error {
	const maxMessage = 1 << 10
	namespace := cmp.Or(e.About.Namespace, "default")
	name := e.Name()
	at := e.Time.UTC().Format(time.RFC3339)
	err := c.Do(ctx, Request{
		Method:    http.MethodPost,
		Resource:  Events(),
		Namespace: namespace,
		Name:      name,
		Body: map[string]any{
			"apiVersion": "v1", "kind": "Event",
			"metadata":       map[string]any{"namespace": namespace, "name": name, "annotations": e.Detail.Annotations()},
			"involvedObject": e.About, "type": e.Type, "reason": e.Reason, "message": errtext.Truncate(e.Message, maxMessage, ""),
			"source":         map[string]any{"component": "weft", "host": e.Host},
			"firstTimestamp": at, "lastTimestamp": at, "count": 1,
		},
	}, nil)
	if Code(err) == http.StatusConflict {
		return nil
	}
	return err
}
