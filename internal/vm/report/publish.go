// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package report

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
	"strings"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/fields"
	"k8s.io/apimachinery/pkg/types"
	v1 "kubevirt.io/api/core/v1"

	"github.com/weftnet/weft/internal/kube/rest"
	"github.com/weftnet/weft/vmistatus"
)

var errReverted = errors.New("KubeVirt's webhook reverted the write to status.interfaces, so Weft has stopped writing it; set vmi.mode to report")

// publish writes want to the VMI's status.interfaces if it differs.
func (r *Reporter) publish(ctx context.Context, key string, vmi *v1.VirtualMachineInstance, vm *trackedVM, want []vmistatus.Interface) error {
	what := changeOf(vmi.Status.Interfaces, want)
	r.mu.Lock()
	reverted := vm.reverted
	wait := vm.writes.wait(vmi, what, time.Now())
	r.mu.Unlock()

	switch {
	case what == unchanged || reverted:
		return nil
	case wait > 0:
		r.queue.AddAfter(key, wait)
		return nil
	}

	made, err := r.patch(ctx, vmi, want)
	r.cfg.Written(err)
	now := time.Now()

	r.mu.Lock()
	defer r.mu.Unlock()
	vm.writes.attempted(what, now)
	switch {
	case errors.Is(err, errReverted):
		vm.reverted = true
		r.event(vmi, reasonReverted, err.Error())
		r.warnReverted.Do(func() { r.cfg.Log.WarnContext(ctx, "cannot publish VMI status", "vmi", key, "error", err) })
		return nil
	case apierrors.IsNotFound(err) || apierrors.IsInvalid(err) || apierrors.IsConflict(err):
		vm.writes.refused(now) // usually a concurrent change, which the watch will deliver
		r.queue.AddAfter(key, vm.writes.wait(vmi, what, now))
		return nil
	case apierrors.IsForbidden(err) || apierrors.IsBadRequest(err): // RBAC or an admission webhook
		vm.writes.refused(now)
		return err
	case err != nil:
		return err
	}
	vm.writes.wrote(made, want, now)
	return nil
}

// patch replaces status.interfaces if the VMI's UID and list still match the cache. It returns the new
// resourceVersion.
func (r *Reporter) patch(ctx context.Context, vmi *v1.VirtualMachineInstance, want []vmistatus.Interface) (string, error) {
	const path = "/status/interfaces"
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()

	old, err := r.rawInterfaces(ctx, vmi)
	if err != nil {
		return "", fmt.Errorf("read status.interfaces: %w", err)
	}
	value, err := withUnknown(want, old)
	if err != nil {
		return "", fmt.Errorf("status.interfaces: %w", err)
	}
	body, err := json.Marshal([]rest.Op{
		{Op: "test", Path: "/metadata/uid", Value: vmi.UID},
		{Op: "test", Path: path, Value: old},
		{Op: "add", Path: path, Value: value},
	})
	if err != nil {
		return "", err
	}

	// KubeVirt's CRD has no status subresource. A CRD that has one ignores the first patch.
	for _, subresource := range []string{"", "status"} {
		var now v1.VirtualMachineInstance
		request := r.vmis.Client.Patch(types.JSONPatchType).Resource(resource).Namespace(vmi.Namespace).Name(vmi.Name).Body(body)
		if subresource != "" {
			request = request.SubResource(subresource)
		}
		err := request.Do(ctx).Into(&now)
		if subresource != "" && apierrors.IsNotFound(err) {
			break
		}
		if err != nil {
			return "", fmt.Errorf("patch status.interfaces: %w", err)
		}
		if vmistatus.Equal(now.Status.Interfaces, want) {
			return now.ResourceVersion, nil
		}
	}

	// The patch was accepted and had no effect. Rule out that the VMI was deleted meanwhile.
	if _, err := r.rawInterfaces(ctx, vmi); apierrors.IsNotFound(err) {
		return "", err
	}
	return "", errReverted
}

// rawInterfaces fetches status.interfaces verbatim for the patch's test operation, because decoding
// can drop fields. It returns a conflict if the cached VMI is out of date.
func (r *Reporter) rawInterfaces(ctx context.Context, vmi *v1.VirtualMachineInstance) (json.RawMessage, error) {
	o := metav1.ListOptions{FieldSelector: fields.OneTermEqualSelector("metadata.name", vmi.Name).String(), Limit: 1}
	text, err := r.vmis.Client.Get().Resource(resource).Namespace(vmi.Namespace).VersionedParams(&o, metav1.ParameterCodec).Do(ctx).Raw()
	if err != nil {
		return nil, err
	}
	var list struct {
		Items []struct {
			Metadata struct{ UID types.UID }
			Status   struct{ Interfaces json.RawMessage }
		}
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
