// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package informers

import (
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/weftnet/weft/internal/kube/events"
)

// Events returns the agent's event recorder, which Run runs.
func (c *Cluster) Events() *events.Recorder { return c.events }

// Event records an event about a pod without blocking.
func (c *Cluster) Event(ref Ref, typ, reason, message string) {
	pod := corev1.ObjectReference{APIVersion: "v1", Kind: "Pod", Namespace: ref.Namespace, Name: ref.Name, UID: types.UID(ref.UID)}
	c.events.Event(pod, typ, reason, message)
}
