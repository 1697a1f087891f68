// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package nodeconfig

import (
	"context"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/weftnet/weft/api/v2alpha1"
	"github.com/weftnet/weft/internal/kube/rest"
)

// emitEvents emits an event for each condition that changed.
func (f *Follower) emitEvents(ctx context.Context, of *v2alpha1.CiliumNetworkDriverNodeConfig, conditions []metav1.Condition) {
	for _, c := range conditions {
		old := meta.FindStatusCondition(f.reported, c.Type)
		same := old != nil && old.Status == c.Status && old.Reason == c.Reason && old.Message == c.Message
		switch {
		case c.Status == metav1.ConditionFalse && !same:
			f.event(ctx, of, corev1.EventTypeWarning, c)
		case c.Status == metav1.ConditionTrue && old != nil && old.Status == metav1.ConditionFalse:
			f.event(ctx, of, corev1.EventTypeNormal, c)
		}
	}
}

// event makes one attempt. It has a lower rate limit than the shared recorder, so that a flapping
// device cannot use up the budget for pod events.
func (f *Follower) event(ctx context.Context, of *v2alpha1.CiliumNetworkDriverNodeConfig, typ string, c metav1.Condition) {
	if !f.events.TryAccept() {
		f.cfg.Log.DebugContext(ctx, "dropped event: rate limit exceeded", "reason", c.Reason)
		return
	}
	about := rest.Reference{
		APIVersion:      v2alpha1.GroupVersion().String(),
		Kind:            v2alpha1.NodeConfigKind,
		Name:            of.Name,
		UID:             string(of.UID),
		ResourceVersion: of.ResourceVersion,
	}
	e := &rest.Event{About: about, Type: typ, Reason: c.Reason, Message: c.Message, Host: f.cfg.Node, Time: time.Now()}
	if err := f.cfg.API.JSON().CreateEvent(ctx, e); err != nil {
		f.cfg.Log.DebugContext(ctx, "cannot create event", "reason", c.Reason, "error", err)
	}
}
