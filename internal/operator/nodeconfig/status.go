// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package nodeconfig

import (
	"context"
	"fmt"
	"slices"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/equality"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/weftnet/weft/api/v2alpha1"
	"github.com/weftnet/weft/internal/errtext"
	"github.com/weftnet/weft/internal/operator/nodeconfig/assign"
)

const (
	maxNodes   = 100     // listed in a status
	maxMessage = 4 << 10 // of a condition, in bytes

	reasonValid   = "Valid"
	reasonInvalid = "Invalid"
)

// config updates a cluster config's status if it changed.
func (l *leader) config(ctx context.Context, name string) error {
	summary, config := l.store.config(name)
	if config == nil {
		return nil
	}
	want := statusOf(summary, config)
	if equality.Semantic.DeepEqual(config.Status, want) {
		return nil
	}
	updated := config.DeepCopy()
	updated.Status = want
	err := client.IgnoreNotFound(l.wrote("status", l.client.Status().Update(ctx, updated, client.FieldOwner(assign.Manager))))
	if err != nil {
		return fmt.Errorf("status of %s %s: %w", v2alpha1.ClusterConfigKind, name, err)
	}
	l.emitEvents(config, want)
	return nil
}

// statusOf computes the desired status.
func statusOf(s assign.Summary, c *clusterConfig) v2alpha1.CiliumNetworkDriverClusterConfigStatus {
	status := *c.Status.DeepCopy()
	status.ObservedGeneration = c.Generation
	status.NodeCount = int32(min(len(s.Nodes), 1<<31-1))
	status.Nodes = slices.Clone(s.Nodes[:min(len(s.Nodes), maxNodes)])
	accepted := metav1.Condition{
		Type:               v2alpha1.ConditionAccepted,
		Status:             metav1.ConditionTrue,
		Reason:             reasonValid,
		ObservedGeneration: c.Generation,
	}
	if s.Err != nil {
		accepted.Status, accepted.Reason = metav1.ConditionFalse, reasonInvalid
		accepted.Message = errtext.Truncate(s.Err.Error(), maxMessage, "")
	}
	meta.SetStatusCondition(&status.Conditions, accepted)
	if s.State == assign.Conflicting {
		meta.SetStatusCondition(&status.Conditions, metav1.Condition{
			Type:               v2alpha1.ConditionConflicting,
			Status:             metav1.ConditionTrue,
			Reason:             v2alpha1.ReasonConflict,
			Message:            errtext.Truncate(s.Message, maxMessage, ""),
			ObservedGeneration: c.Generation,
		})
	} else {
		meta.RemoveStatusCondition(&status.Conditions, v2alpha1.ConditionConflicting)
	}
	return status
}

// emitEvents emits events for changed conditions.
func (l *leader) emitEvents(before *clusterConfig, now v2alpha1.CiliumNetworkDriverClusterConfigStatus) {
	is := func(in []metav1.Condition, typ string, status metav1.ConditionStatus) *metav1.Condition {
		if c := meta.FindStatusCondition(in, typ); c != nil && c.Status == status {
			return c
		}
		return nil
	}
	old := is(before.Status.Conditions, v2alpha1.ConditionConflicting, metav1.ConditionTrue)
	conflict := is(now.Conditions, v2alpha1.ConditionConflicting, metav1.ConditionTrue)
	switch {
	case conflict != nil && old == nil: // only once: the node list in the message changes often
		l.event(before, corev1.EventTypeWarning, "Conflicting", "Assign", conflict.Message)
	case conflict == nil && old != nil:
		l.event(before, corev1.EventTypeNormal, "Resolved", "Assign", "no other configuration applies to the nodes that this one selects")
	}
	was := is(before.Status.Conditions, v2alpha1.ConditionAccepted, metav1.ConditionFalse)
	wrong := is(now.Conditions, v2alpha1.ConditionAccepted, metav1.ConditionFalse)
	switch {
	case wrong != nil && (was == nil || was.Message != wrong.Message):
		l.event(before, corev1.EventTypeWarning, "Invalid", "Validate", wrong.Message)
	case wrong == nil && was != nil:
		l.event(before, corev1.EventTypeNormal, "Accepted", "Validate", "the configuration is valid")
	}
}
