// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package report

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"reflect"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/fields"
	"k8s.io/apimachinery/pkg/types"
	v1 "kubevirt.io/api/core/v1"

	"github.com/weftnet/weft/internal/vm/source"
	"github.com/weftnet/weft/vmistatus"
)

// input collects all merge inputs except the domain.
func (r *Reporter) input(vmi *v1.VirtualMachineInstance, pod Pod) vmistatus.Input {
	in := vmistatus.Input{
		Interfaces: vmi.Spec.Domain.Devices.Interfaces, Networks: vmi.Spec.Networks, Previous: vmi.Status.Interfaces,
		Policy: r.cfg.Policy, PodCache: map[string]vmistatus.PodRead{},
	}
	if p := pod.object(); p != nil {
		in.Multus = vmistatus.ReportOf(vmi, p)
	}
	for _, i := range vmi.Spec.Domain.Devices.Interfaces {
		read, err := r.cfg.Cache.Read(vmi.UID, i.Name)
		switch {
		case err == nil:
			in.PodCache[i.Name] = read
		case !errors.Is(err, fs.ErrNotExist):
			in.PodCache[i.Name] = vmistatus.PodRead{Err: err}
		}
	}
	if r.cfg.Publish {
		addFromPod(in, vmi, pod.NetworkStatus)
	}
	return in
}

// object returns the part of the pod that a merge uses, or nil if it has no network-status.
func (p Pod) object() *corev1.Pod {
	if p.NetworkStatus == "" {
		return nil
	}
	return &corev1.Pod{ObjectMeta: metav1.ObjectMeta{
		Namespace: p.Namespace, Name: p.Name, UID: types.UID(p.UID),
		Annotations: map[string]string{vmistatus.NetworkStatusAnnotation: p.NetworkStatus},
	}}
}

// asMigrating keeps the guest data when guest agent calls fail during a live migration, as for a
// paused VM. That lasts until the first call after the migration.
func asMigrating(vmi *v1.VirtualMachineInstance, s source.Snapshot) source.Snapshot {
	m := vmi.Status.MigrationState
	if m == nil || s.Err != nil || s.Domain == nil || s.Domain.GuestErr == nil || askedSince(m, s) {
		return s
	}
	if m.StartTimestamp != nil && !s.Dropped.IsZero() && s.Dropped.Before(m.StartTimestamp.Time) {
		return s // dropped before the migration began
	}
	d := *s.Domain
	d.Agent = vmistatus.AgentSilent
	s.Domain = &d
	return s
}

// askedSince reports whether the guest agent was called after the migration ended. EndTimestamp has a
// resolution of one second.
func askedSince(m *v1.VirtualMachineInstanceMigrationState, s source.Snapshot) bool {
	return (m.Completed || m.Failed) && (m.EndTimestamp == nil || s.Asked.Truncate(time.Second).After(m.EndTimestamp.Time))
}

// report compares what the status should be with what it is, and writes it where that is wanted.
func (r *Reporter) report(ctx context.Context, key string, vmi *v1.VirtualMachineInstance, pod Pod, w *trackedVM) error {
	r.mu.Lock()
	s := asMigrating(vmi, w.snapshot)
	r.mu.Unlock()
	if s.Domain == nil {
		return nil // nothing is known yet: what is written stays
	}
	in := r.input(vmi, pod)
	in.Domain = s.Domain
	want := vmistatus.Merge(in).Interfaces
	what := changeOf(in.Previous, want)
	r.mu.Lock()
	w.differs = what != unchanged
	wait := w.writes.wait(vmi, what, time.Now())
	r.mu.Unlock()
	switch {
	case what == unchanged || !r.cfg.Publish:
		return nil
	case wait > 0:
		r.queue.AddAfter(key, wait)
		return nil
	}
	made, err := r.patch(ctx, vmi, want)
	if r.cfg.Written != nil {
		r.cfg.Written(err)
	}
	now := time.Now()
	r.mu.Lock()
	defer r.mu.Unlock()
	w.writes.attempted(what, now)
	switch {
	case apierrors.IsNotFound(err) || apierrors.IsInvalid(err) || apierrors.IsConflict(err):
		w.writes.refused(now) // usually a concurrent change, which the watch will deliver
		r.queue.AddAfter(key, w.writes.wait(vmi, what, now))
		return nil
	case apierrors.IsForbidden(err) || apierrors.IsBadRequest(err): // RBAC or an admission webhook
		w.writes.refused(now)
		return err
	case err != nil:
		return err
	}
	w.writes.wrote(made, want, now)
	return nil
}

// op is an operation of a JSON patch.
type op struct {
	Op    string `json:"op"`
	Path  string `json:"path"`
	Value any    `json:"value"`
}

// patch replaces status.interfaces if the VMI's UID and list still match the cache. It returns the new
// resourceVersion.
func (r *Reporter) patch(ctx context.Context, vmi *v1.VirtualMachineInstance, want []vmistatus.Interface) (string, error) {
	const path = "/status/interfaces"
	const limit = 15 * time.Second
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	old, err := r.rawInterfaces(ctx, vmi)
	if err != nil {
		return "", fmt.Errorf("read status.interfaces: %w", err)
	}
	value, err := withUnknown(want, old)
	if err != nil {
		return "", fmt.Errorf("status.interfaces: %w", err)
	}
	body, err := json.Marshal([]op{{"test", "/metadata/uid", vmi.UID}, {"test", path, old}, {"add", path, value}})
	if err != nil {
		return "", err
	}
	// KubeVirt's CRD has no status subresource. A CRD that has one ignores the first patch.
	for _, subresource := range []string{"", "status"} {
		var now v1.VirtualMachineInstance
		request := r.client.Patch(types.JSONPatchType).Resource(resource).Namespace(vmi.Namespace).Name(vmi.Name).Body(body)
		if subresource != "" {
			request = request.SubResource(subresource)
		}
		if err := request.Do(ctx).Into(&now); err != nil {
			return "", fmt.Errorf("patch status.interfaces: %w", err)
		}
		if vmistatus.Equal(now.Status.Interfaces, want) {
			return now.ResourceVersion, nil
		}
	}
	return "", &apierrors.StatusError{ErrStatus: metav1.Status{
		Status: metav1.StatusFailure, Code: http.StatusUnprocessableEntity, Reason: metav1.StatusReasonInvalid,
		Message: "the API server takes the patch and keeps another value",
	}}
}

// rawInterfaces fetches status.interfaces verbatim for the patch's test operation, because decoding
// can drop fields. It returns a conflict if the cached VMI is out of date.
func (r *Reporter) rawInterfaces(ctx context.Context, vmi *v1.VirtualMachineInstance) (json.RawMessage, error) {
	o := metav1.ListOptions{FieldSelector: fields.OneTermEqualSelector("metadata.name", vmi.Name).String(), Limit: 1}
	text, err := r.client.Get().Resource(resource).Namespace(vmi.Namespace).VersionedParams(&o, r.params).Do(ctx).Raw()
	if err != nil {
		return nil, err
	}
	var list struct {
		Items []struct {
			Metadata struct {
				UID types.UID `json:"uid"`
			} `json:"metadata"`
			Status struct {
				Interfaces json.RawMessage `json:"interfaces"`
			} `json:"status"`
		} `json:"items"`
	}
	if err := json.Unmarshal(text, &list); err != nil {
		return nil, err
	}
	if len(list.Items) == 0 || list.Items[0].Metadata.UID != vmi.UID {
		return nil, apierrors.NewNotFound(v1.Resource(resource), vmi.Name)
	}
	raw := list.Items[0].Status.Interfaces
	var now []vmistatus.Interface
	if len(raw) > 0 {
		if err := json.Unmarshal(raw, &now); err != nil {
			return nil, err
		}
	}
	if !vmistatus.Equal(now, vmi.Status.Interfaces) {
		return nil, apierrors.NewConflict(v1.Resource(resource), vmi.Name, errors.New("status.interfaces changed concurrently"))
	}
	return raw, nil
}

// withUnknown encodes want, preserving fields in old that a newer KubeVirt added.
func withUnknown(want []vmistatus.Interface, old json.RawMessage) (json.RawMessage, error) {
	var before []map[string]json.RawMessage
	if len(old) > 0 {
		if err := json.Unmarshal(old, &before); err != nil {
			return nil, err
		}
	}
	all := make([]map[string]json.RawMessage, 0, len(want))
	unknown := map[string]map[string]json.RawMessage{}
	for _, e := range before {
		unknown[entryKey(e)] = e
	}
	known := knownFields()
	for i := range want {
		text, err := json.Marshal(&want[i])
		if err != nil {
			return nil, err
		}
		var e map[string]json.RawMessage
		if err := json.Unmarshal(text, &e); err != nil {
			return nil, err
		}
		for field, value := range unknown[entryKey(e)] {
			if !known[field] {
				e[field] = value
			}
		}
		all = append(all, e)
	}
	return json.Marshal(all)
}

// entryKey identifies an entry by name, or a guest-only entry by MAC and interface name.
func entryKey(e map[string]json.RawMessage) string {
	if name := string(e["name"]); name != "" && name != `""` {
		return name
	}
	return string(e["mac"]) + " " + string(e["interfaceName"])
}

// knownFields returns the JSON keys of vmistatus.Interface.
func knownFields() map[string]bool {
	known := map[string]bool{}
	for f := range reflect.TypeFor[vmistatus.Interface]().Fields() {
		name, _, _ := strings.Cut(f.Tag.Get("json"), ",")
		known[name] = true
	}
	return known
}
