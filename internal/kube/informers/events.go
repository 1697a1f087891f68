// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package informers

import (
	"github.com/weftnet/weft/internal/cause"
	"github.com/weftnet/weft/internal/kube/events"
	"github.com/weftnet/weft/internal/kube/rest"
)

// Events returns the agent's event recorder, which Run runs.
func (c *Cluster) Events() *events.Recorder { return c.events }

// Event records an event about a pod without blocking.
func (c *Cluster) Event(pod Ref, typ, reason, message string, detail cause.Detail) {
	c.events.Record(rest.Event{About: rest.PodReference(pod.Namespace, pod.Name, pod.UID), Type: typ, Reason: reason, Message: message, Detail: detail})
}
