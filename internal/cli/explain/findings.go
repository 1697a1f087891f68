// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package explain

import (
	"slices"
	"time"

	"github.com/weftnet/weft/internal/cause"
	"github.com/weftnet/weft/internal/cli/lint"
	"github.com/weftnet/weft/internal/cli/output"
	"github.com/weftnet/weft/internal/cni/netstatus"
	"github.com/weftnet/weft/internal/cni/planner"
	"github.com/weftnet/weft/internal/rule"
)

func describe(f lint.Finding) string {
	return f.Message() + f.Rule.Suffix()
}

// checkAddressless fails a pod that has an interface without an address, if lint found why. Every other
// warning predicts a fault without showing one, so it stays a warning.
func (d *Diagnosis) checkAddressless(warnings []lint.Finding) {
	r, _ := rule.Lookup(rule.NoAddress)
	for _, f := range warnings {
		if f.Rule == r.ID {
			d.fail(&Failure{
				Cause:   cause.Misconfigured,
				Rule:    r.ID,
				Message: describe(f),
				Remedy: r.Remedy + "; then recreate the pod. " +
					"If it is intended, add " + string(r.ID) + " to the annotation " + rule.IgnoreAnnotation + " of " + f.Object,
			})
		}
	}
}

func (d *Diagnosis) failures() []*Failure {
	if d == nil || d.Failure == nil {
		return nil
	}
	return append([]*Failure{d.Failure}, d.Others...)
}

func (ex *examination) addressless() bool {
	return slices.ContainsFunc(ex.attached(), func(e netstatus.Entry) bool { return len(e.IPs) == 0 })
}

// ignores reports whether the pod or one of its NADs suppresses a rule.
func (ex *examination) ignores(id rule.ID) bool {
	return rule.Ignored(ex.pod.Annotations[rule.IgnoreAnnotation], id) ||
		slices.ContainsFunc(ex.attached(), func(e netstatus.Entry) bool { return rule.Ignored(ex.nads[e.Name].planned.IgnoreRules, id) })
}

// recallWarnings adds the warnings of the pod's start, for NADs that cannot be read or have changed since.
func (ex *examination) recallWarnings() {
	e := ex.lastEvent("", planner.ReasonQuestioned)
	if attached := ex.attached(); ex.running && len(attached) > 0 && ex.attachedAt(attached[0]).Sub(e.time) > time.Minute {
		return // it is about an attempt that failed
	}
	if e.message != "" {
		ex.Warnings = append(ex.Warnings, "at the pod's start: "+output.OneLine(e.message))
	}
}
