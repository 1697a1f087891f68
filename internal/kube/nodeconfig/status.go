// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package nodeconfig

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/weftnet/weft/api/v2alpha1"
	"github.com/weftnet/weft/internal/kube/rest"
)

// statusTimeout bounds one SetStatus call.
const statusTimeout = rest.WriteTimeout

// statusPatch is the body of a server-side apply.
type statusPatch struct {
	APIVersion string                                       `json:"apiVersion"`
	Kind       string                                       `json:"kind"`
	Metadata   patchMeta                                    `json:"metadata"`
	Status     v2alpha1.CiliumNetworkDriverNodeConfigStatus `json:"status"`
}

// patchMeta includes the UID, so that a recreated object is not modified.
type patchMeta struct {
	Name string    `json:"name"`
	UID  types.UID `json:"uid"`
}

// SetStatus writes conditions to the given configuration and sets their transition times. It emits a
// Warning event when a condition becomes False or changes while False, and a Normal event when it
// recovers. It sends nothing if the conditions are unchanged or the object is gone. After an error no
// event was emitted, and the caller should retry.
func (f *Follower) SetStatus(ctx context.Context, of *v2alpha1.CiliumNetworkDriverNodeConfig, conditions []metav1.Condition) error {
	ctx, cancel := context.WithTimeout(ctx, statusTimeout)
	defer cancel()
	f.writing.Lock()
	defer f.writing.Unlock()

	f.mu.Lock()
	now := f.current
	noConditions := f.noConditions
	f.mu.Unlock()
	if now == nil || now.UID != of.UID {
		return nil
	}

	if f.reportedUID != string(of.UID) { // a previous process emitted the events for stored conditions
		f.reported = now.Status.Conditions
		f.reportedUID = string(of.UID)
	}
	conditions = withTransitionTimes(conditions, f.reported)
	// The cache may not show the last write yet.
	stored := containsAll(now.Status.Conditions, conditions) && containsAll(f.reported, conditions)
	if !noConditions && !stored {
		gone, err := f.write(ctx, of, conditions)
		if err != nil {
			return fmt.Errorf("write status of %s: %w", f.object(), err)
		}
		if gone {
			return nil
		}
	}
	f.emitEvents(ctx, of, conditions)
	f.reported = conditions
	return nil
}

// withTransitionTimes keeps the previous time of each condition whose status is unchanged.
func withTransitionTimes(conditions, before []metav1.Condition) []metav1.Condition {
	all := make([]metav1.Condition, len(conditions))
	for i, c := range conditions {
		c.LastTransitionTime = metav1.Now().Rfc3339Copy()
		if old := meta.FindStatusCondition(before, c.Type); old != nil && old.Status == c.Status && !old.LastTransitionTime.IsZero() {
			c.LastTransitionTime = old.LastTransitionTime
		}
		all[i] = c
	}
	return all
}

// containsAll compares conditions without their times.
func containsAll(have, want []metav1.Condition) bool {
	for _, c := range want {
		old := meta.FindStatusCondition(have, c.Type)
		if old == nil {
			return false
		}
		c.LastTransitionTime = old.LastTransitionTime
		if *old != c {
			return false
		}
	}
	return true
}

// write applies conditions and reports whether the object is gone. It also detects a CRD without a
// conditions field.
func (f *Follower) write(ctx context.Context, of *v2alpha1.CiliumNetworkDriverNodeConfig, conditions []metav1.Condition) (gone bool, err error) {
	p := statusPatch{
		APIVersion: v2alpha1.GroupVersion().String(),
		Kind:       v2alpha1.NodeConfigKind,
		Metadata:   patchMeta{of.Name, of.UID},
		Status:     v2alpha1.CiliumNetworkDriverNodeConfigStatus{Conditions: conditions},
	}
	got, err := f.patch(ctx, types.ApplyPatchType, p, map[string]string{"fieldManager": fieldManager, "force": "true"})

	switch code := rest.Code(err); {
	case err == nil && containsAll(got.Status.Conditions, conditions):
		return false, nil
	case err == nil: // pruned
	case code == http.StatusConflict: // with force, only the UID can conflict
		return true, nil
	case code == http.StatusNotFound: // either the object or the status subresource is missing
		now := &v2alpha1.CiliumNetworkDriverNodeConfig{}
		probeErr := f.cache.Client.Get().Resource(v2alpha1.NodeConfigResource).Name(of.Name).MaxRetries(0).Do(ctx).Into(now)
		if apierrors.IsNotFound(probeErr) || (probeErr == nil && now.UID != of.UID) {
			return true, nil
		}
		if probeErr != nil {
			return false, probeErr
		}
	case code == http.StatusInternalServerError:
		// An apply of fields unknown to the CRD returns 500. A dry-run merge patch confirms that
		// cause, because it prunes such fields.
		dropped, probeErr := f.patch(ctx, types.MergePatchType, p, map[string]string{"dryRun": metav1.DryRunAll})
		if probeErr != nil || containsAll(dropped.Status.Conditions, conditions) {
			return false, err
		}
	default:
		return false, err
	}

	f.mu.Lock()
	f.noConditions = true
	f.mu.Unlock()
	f.cfg.Log.InfoContext(ctx, "the installed CRD has no status.conditions; reporting conditions as events only",
		"resource", v2alpha1.NodeConfigResource+"."+v2alpha1.Group)
	return false, nil
}

func (f *Follower) patch(ctx context.Context, kind types.PatchType, p statusPatch, params map[string]string) (*v2alpha1.CiliumNetworkDriverNodeConfig, error) {
	body, err := json.Marshal(p)
	if err != nil {
		return nil, fmt.Errorf("encode status: %w", err)
	}
	req := f.cache.Client.Patch(kind).Resource(v2alpha1.NodeConfigResource).Name(p.Metadata.Name).SubResource("status").Body(body).MaxRetries(0)
	for name, value := range params {
		req.Param(name, value)
	}
	got := &v2alpha1.CiliumNetworkDriverNodeConfig{}
	return got, f.cfg.API.Error("patch", "status", req.Do(ctx).Into(got))
}

const fieldManager = "weft-agent"
