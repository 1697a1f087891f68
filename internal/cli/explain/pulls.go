// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package explain

import (
	"context"
	"encoding/json"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/weftnet/weft/internal/cli/cluster"
	"github.com/weftnet/weft/internal/kube/rest"
)

// Pulling returns a test for pods that have a sandbox although their status denies it, because older kubelets
// report it only after the image pull. All calls share one list of events, which is read on demand.
func Pulling(ctx context.Context, api *rest.Client) func(pod rest.Object) bool {
	pulls := sync.OnceValue(func() map[string]time.Time { return lastPulls(ctx, api) })
	return func(o rest.Object) bool {
		var pod corev1.Pod
		if json.Unmarshal(o.Raw, &pod) != nil {
			return false
		}
		sandbox := cluster.PodCondition(&pod, corev1.PodReadyToStartContainers)
		if sandbox.Status != corev1.ConditionFalse {
			return false
		}
		pulled, ok := pulls()[eventUID(&pod)]
		return ok && !pulled.Before(sandbox.LastTransitionTime.Time)
	}
}

// lastPulls returns when each pod last began to pull an image, by eventUID. It is empty if the events cannot
// be read, so that the pods' status stands.
func lastPulls(ctx context.Context, api *rest.Client) map[string]time.Time {
	last := map[string]time.Time{}
	_, _ = rest.Each(ctx, api, rest.Query{Resource: rest.Events(), Fields: "reason=Pulling"}, func(e corev1.Event) {
		if uid := string(e.InvolvedObject.UID); eventTime(&e).After(last[uid]) {
			last[uid] = eventTime(&e)
		}
	})
	return last
}
