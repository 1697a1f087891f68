// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package report

import (
	"time"

	"k8s.io/apimachinery/pkg/types"
	v1 "kubevirt.io/api/core/v1"

	"github.com/weftnet/weft/api/v1alpha1"
	"github.com/weftnet/weft/internal/kube/rest"
	"github.com/weftnet/weft/internal/kube/watch"
)

const (
	resource       = "virtualmachineinstances"
	requestTimeout = rest.WriteTimeout
	// crdPoll is long because most clusters never install KubeVirt.
	crdPoll = 30 * time.Second
)

// newCaches creates the watches of this node's VMIs and reports. Each change queues the VMI's key.
func (r *Reporter) newCaches() {
	type vmi = v1.VirtualMachineInstance
	type report = v1alpha1.VMINetworkReport
	r.vmis = watch.New(r.cfg.API, watch.Config[*vmi, vmi]{
		What:     "VMIs of this node",
		Kind:     v1.VirtualMachineInstanceGroupVersionKind,
		Resource: resource,
		Object:   &vmi{},
		List:     &v1.VirtualMachineInstanceList{},
		Labels:   v1.NodeNameLabel + "=" + r.cfg.Node,
		Optional: crdPoll,
		Trim:     trim,
		Changed:  func(name types.NamespacedName, _, _ *vmi) { r.queue.Add(name.String()) },
	}, r.cfg.Log)
	r.reports = watch.New(r.cfg.API, watch.Config[*report, report]{
		What:     "VMINetworkReports of this node",
		Kind:     v1alpha1.GroupVersion().WithKind("VMINetworkReport"),
		Resource: v1alpha1.ReportResource,
		Object:   &report{},
		List:     &v1alpha1.VMINetworkReportList{},
		Labels:   v1alpha1.NodeLabel + "=" + r.cfg.Node,
		Optional: crdPoll,
		Trim:     func(o *report) *report { o.ManagedFields = nil; return o },
		Changed:  func(name types.NamespacedName, _, _ *report) { r.queue.Add(name.String()) },
	}, r.cfg.Log)
}

// trim drops unused fields, because a node may have hundreds of large VMIs.
func trim(vmi *v1.VirtualMachineInstance) *v1.VirtualMachineInstance {
	kept := &v1.VirtualMachineInstance{
		Namespace:         vmi.Namespace,
		Name:              vmi.Name,
		UID:               vmi.UID,
		ResourceVersion:   vmi.ResourceVersion,
		DeletionTimestamp: vmi.DeletionTimestamp,
	}
	kept.Spec.Networks = vmi.Spec.Networks
	kept.Spec.Domain.Devices.Interfaces = vmi.Spec.Domain.Devices.Interfaces
	kept.Status.Interfaces = vmi.Status.Interfaces
	kept.Status.Phase = vmi.Status.Phase
	kept.Status.FSFreezeStatus = vmi.Status.FSFreezeStatus
	kept.Status.ActivePods = vmi.Status.ActivePods
	if m := vmi.Status.MigrationState; m != nil {
		kept.Status.MigrationState = &v1.VirtualMachineInstanceMigrationState{
			Completed:      m.Completed,
			Failed:         m.Failed,
			StartTimestamp: m.StartTimestamp,
			EndTimestamp:   m.EndTimestamp,
		}
	}
	return kept
}
