// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package report

import (
	"context"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	v1 "kubevirt.io/api/core/v1"

	"github.com/weftnet/weft/internal/vm/source"
	"github.com/weftnet/weft/vmistatus"
)

// Reasons of the events on a VMI.
const (
	reasonUnreadable = "LibvirtUnreachable"
	reasonDiffers    = "InterfaceStatusDiffers"
	reasonWarning    = "InterfaceWarning"
	reasonReverted   = "StatusWriteReverted"
)

// kubeVirtPollInterval is how often virt-launcher reads a guest's interfaces.
const kubeVirtPollInterval = 2 * time.Minute

type problemKey struct {
	reason string
	code   vmistatus.Code // with reasonWarning
	iface  string         // with reasonWarning
}

// problem is a condition that is reported only if it persists, so that booting guests, DHCP and
// polling delays cause no alerts.
type problem struct {
	message string
	due     time.Time // when it becomes lasting
	lasting bool
}

type problems map[problemKey]problem

func (p problems) lasting(reason string) bool { return p[problemKey{reason: reason}].lasting }

// currentProblems lists the VM's problems as if they had all started now.
func (r *Reporter) currentProblems(vmi *v1.VirtualMachineInstance, eval *evaluation, now time.Time) problems {
	if !vmi.IsRunning() || vmi.DeletionTimestamp != nil {
		return nil
	}
	if eval.Fault != "" {
		return problems{{reason: reasonUnreadable}: {
			message: "Weft cannot read this VM from libvirt, so its interface data may be out of date: " + eval.Fault,
			due:     now.Add(r.cfg.Times.Grace),
		}}
	}
	found := problems{}
	due := now.Add(r.lastingAfter)
	if len(eval.conflicts) > 0 {
		found[problemKey{reason: reasonDiffers}] = problem{
			message: "status.interfaces does not match the running VM: " + strings.Join(eval.conflicts, "; "),
			due:     due,
		}
	}
	for _, w := range eval.Problems() {
		if eval.source.State == source.Running {
			found[problemKey{reasonWarning, w.Code, w.Interface}] = problem{message: w.String(), due: due}
		}
	}
	return found
}

// trackProblems updates vm.problems and announces each problem once, when it becomes lasting.
func (r *Reporter) trackProblems(ctx context.Context, key string, vmi *v1.VirtualMachineInstance, vm *trackedVM, eval *evaluation) {
	now := time.Now()
	current := r.currentProblems(vmi, eval, now)
	r.mu.Lock()
	defer r.mu.Unlock()
	for k, p := range current {
		if old, ok := vm.problems[k]; ok {
			p.due = old.due
			p.lasting = old.lasting
		}
		switch {
		case p.lasting:
		case now.Before(p.due):
			r.queue.AddAfter(key, p.due.Sub(now))
		default:
			p.lasting = true
			r.queue.Add(key) // eval was evaluated before this change
			r.event(vmi, k.reason, p.message)
			if k.reason == reasonUnreadable {
				r.cfg.Log.WarnContext(ctx, "cannot read VM from libvirt; check the launcher pod, and that the agent has hostPID and SYS_PTRACE",
					"vmi", key, "error", eval.Fault)
			}
		}
		current[k] = p
	}
	vm.problems = current
}

func (r *Reporter) event(vmi *v1.VirtualMachineInstance, reason, message string) {
	if r.cfg.Mode == Observe {
		return
	}
	version, kind := v1.VirtualMachineInstanceGroupVersionKind.ToAPIVersionAndKind()
	about := corev1.ObjectReference{APIVersion: version, Kind: kind, Namespace: vmi.Namespace, Name: vmi.Name, UID: vmi.UID}
	r.cfg.Event(about, corev1.EventTypeWarning, reason, message)
}
