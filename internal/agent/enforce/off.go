// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package enforce

import (
	"context"
	"encoding/json"
	"slices"
	"sync/atomic"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/weftnet/weft/internal/kube/informers"
	"github.com/weftnet/weft/internal/kube/rest"
	"github.com/weftnet/weft/internal/wake"
)

// Remover takes the place of the Enforcer while policies are off. It removes the filters that an earlier agent
// has left, and reports those that it cannot.
type Remover struct {
	Cluster *informers.Cluster
	Ledger  Ledger

	left atomic.Pointer[[]Fault]
}

// Run works until ctx ends.
func (r *Remover) Run(ctx context.Context) error {
	for left := r.Ledger.removeFilters(); len(left) > 0; left = r.Ledger.removeFilters() {
		r.left.Store(&left)
		wake.AwaitClosed(ctx, r.Cluster.Synced(), checkEvery)
		for _, f := range r.Faults() {
			f.emit(r.Cluster)
		}
		if !wake.Pause(ctx, checkEvery) {
			break
		}
	}
	r.left.Store(nil)
	<-ctx.Done()
	return nil
}

// Faults returns the running pods that keep their filters.
func (r *Remover) Faults() (all []Fault) {
	left := r.left.Load()
	if left == nil {
		return nil
	}
	for _, f := range *left {
		if pod, exists := r.Cluster.PodByUID(f.Pod.UID); exists && !pod.Terminal {
			all = append(all, f)
		}
	}
	return all
}

// TurnedOff reports whether the agent's pod has policies enabled through its environment, and its DaemonSet's
// template no longer has. The next agent then lacks the privileges to remove the filters.
func TurnedOff(ctx context.Context, api *rest.Client, namespace, name string) (bool, error) {
	object, err := api.Pod(ctx, namespace, name)
	if err != nil {
		return false, err
	}
	var pod corev1.Pod
	if err := json.Unmarshal(object.Raw, &pod); err != nil {
		return false, err
	}
	owner := metav1.GetControllerOf(&pod)
	if owner == nil || owner.Kind != "DaemonSet" || !enablesPolicies(&pod.Spec) {
		return false, nil
	}
	object, err = api.Get(ctx, rest.DaemonSets(), namespace, owner.Name)
	if err != nil {
		return false, err
	}
	var set struct {
		Spec struct{ Template corev1.PodTemplateSpec }
	}
	if err := json.Unmarshal(object.Raw, &set); err != nil {
		return false, err
	}
	return !enablesPolicies(&set.Spec.Template.Spec), nil
}

func enablesPolicies(spec *corev1.PodSpec) bool {
	return slices.ContainsFunc(spec.Containers, func(c corev1.Container) bool {
		return slices.ContainsFunc(c.Env, func(v corev1.EnvVar) bool { return v.Name == "WEFT_POLICY" && v.Value != "false" })
	})
}
