// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package report

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"
	"unicode"

	"k8s.io/apimachinery/pkg/api/equality"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	v1 "kubevirt.io/api/core/v1"

	"github.com/weftnet/weft/api/v1alpha1"
	"github.com/weftnet/weft/internal/vm/snapshot"
	"github.com/weftnet/weft/vmistatus"
)

// syncReport creates or updates the VMI's VMINetworkReport if it is out of date.
func (r *Reporter) syncReport(ctx context.Context, key string, vmi *v1.VirtualMachineInstance, vm *trackedVM, eval *evaluation) error {
	old := cmp.Or(r.reports.Get(vmi.Namespace, vmi.Name), &v1alpha1.VMINetworkReport{})
	if due := r.dueChange(key, vmi, vm, eval, old); due == unchanged {
		return nil
	}

	// The cache may lag behind our last write, and lacks a report that another node wrote before a
	// migration.
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()

	old = &v1alpha1.VMINetworkReport{}
	request := r.reports.Client.Put().Name(vmi.Name)
	err := r.reports.Client.Get().Namespace(vmi.Namespace).Resource(v1alpha1.ReportResource).Name(vmi.Name).Do(ctx).Into(old)
	if apierrors.IsNotFound(err) {
		request = r.reports.Client.Post()
	} else if err != nil {
		r.cfg.Written(err)
		return fmt.Errorf("read VMINetworkReport: %w", err)
	}

	what := r.dueChange(key, vmi, vm, eval, old)
	if what == unchanged {
		return nil
	}
	err = request.Namespace(vmi.Namespace).Resource(v1alpha1.ReportResource).Body(desiredReport(vmi, eval, old)).Do(ctx).Error()
	r.cfg.Written(err)
	if apierrors.IsNotFound(err) {
		err = fmt.Errorf("%w; check that the CRD from deploy/vmi/report is installed", err)
	}

	r.mu.Lock()
	defer r.mu.Unlock()
	vm.writes.attempted(what, time.Now())
	if err != nil {
		return fmt.Errorf("write VMINetworkReport: %w", err)
	}
	vm.writes.at = time.Now()
	return nil
}

// dueChange returns the change to write now. If a change must wait, it requeues the VMI and
// returns unchanged.
func (r *Reporter) dueChange(key string, vmi *v1.VirtualMachineInstance, vm *trackedVM, eval *evaluation, old *v1alpha1.VMINetworkReport) change {
	if inherited := r.inheritObserved(vmi, vm, old); inherited {
		r.queue.Add(key) // eval lacks the addresses
		return unchanged
	}
	if equality.Semantic.DeepEqual(withoutCounters(old), withoutCounters(desiredReport(vmi, eval, old))) {
		return unchanged
	}
	what := max(minor, changeOf(snapshot.FromReport(old).Entries(), eval.interfaces))
	r.mu.Lock()
	defer r.mu.Unlock()
	wait := vm.writes.delay(what, time.Now())
	inherited := vm.writes.at.IsZero() && old.Status.Node == r.cfg.Node && metav1.IsControlledBy(old, vmi)
	connected := eval.Fault == "" && eval.source.Domain.Agent == vmistatus.AgentConnected
	if inherited && !connected && !vmi.IsFinal() {
		// After an agent restart, the pod cache and the guest agent's grace period start again.
		// Wait them out, or each such report would change and then change back.
		wait = max(wait, time.Until(vm.started.Add(r.cfg.Times.Grace+r.cfg.Times.Fast)))
	}
	if wait > 0 {
		r.queue.AddAfter(key, wait)
		return unchanged
	}
	return what
}

// desiredReport returns a copy of old, which may be empty, updated from eval.
func desiredReport(vmi *v1.VirtualMachineInstance, eval *evaluation, old *v1alpha1.VMINetworkReport) *v1alpha1.VMINetworkReport {
	report := old.DeepCopy()
	report.Namespace = vmi.Namespace
	report.Name = vmi.Name
	metav1.SetMetaDataLabel(&report.ObjectMeta, v1alpha1.NodeLabel, eval.Node)
	owner := metav1.NewControllerRef(vmi, v1.VirtualMachineInstanceGroupVersionKind)
	owner.BlockOwnerDeletion = nil // setting it can require permission to update the VMI's finalizers
	report.OwnerReferences = []metav1.OwnerReference{*owner}

	var conditions []metav1.Condition
	if metav1.IsControlledBy(old, vmi) {
		conditions = report.Status.Conditions
	}
	vm := eval.VM
	if meta.IsStatusConditionFalse(conditions, v1alpha1.ConditionStatusAgrees) {
		vm.Differs = eval.conflicts // they were already lasting before a restart or migration
	}
	if vm.Fault != "" {
		keepObserved(vmi, &vm, old)
	}
	report.Status = vm.ReportStatus()
	meta.SetStatusCondition(&conditions, readableCondition(vmi, eval))
	meta.SetStatusCondition(&conditions, agreesCondition(&vm))
	report.Status.Conditions = conditions
	return report
}

func readableCondition(vmi *v1.VirtualMachineInstance, eval *evaluation) metav1.Condition {
	c := metav1.Condition{Type: v1alpha1.ConditionReadable, Status: metav1.ConditionFalse, Reason: reasonUnreadable, Message: eval.Fault}
	switch {
	case eval.Fault == "":
		c.Status = metav1.ConditionTrue
		c.Reason = "DomainRead"
	case !vmi.IsRunning():
		c.Reason = "NotRunning"
		c.Message = fmt.Sprintf("the VMI's phase is %s", vmi.Status.Phase)
	case errors.Is(eval.source.Err, errNoLauncher):
		c.Reason = "NoLauncher"
	}
	return c
}

func agreesCondition(report *snapshot.VM) metav1.Condition {
	c := metav1.Condition{Type: v1alpha1.ConditionStatusAgrees, Status: metav1.ConditionTrue, Reason: "NoLastingDifference"}
	switch {
	case report.Fault != "":
		c.Status = metav1.ConditionUnknown
		c.Reason = "Unreadable"
	case len(report.Differs) > 0:
		c.Status = metav1.ConditionFalse
		c.Reason = reasonDiffers
		c.Message = report.Differs[0]
	}
	return c
}

// withoutCounters removes the digits from a report's messages, for comparison. Errors quote
// descriptor numbers and reply sizes that change with every attempt, which must not cause writes.
// A changed address still shows in the report's other fields.
func withoutCounters(report *v1alpha1.VMINetworkReport) *v1alpha1.VMINetworkReport {
	strip := func(s *string) { *s = strings.Join(strings.FieldsFunc(*s, unicode.IsDigit), "") }
	report = report.DeepCopy()
	for i := range report.Status.Warnings {
		strip(&report.Status.Warnings[i].Text)
	}
	for i := range report.Status.Conditions {
		strip(&report.Status.Conditions[i].Message)
	}
	return report
}
