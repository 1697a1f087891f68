// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package diagnose

import (
	"regexp"
	"slices"
	"time"

	"github.com/weftnet/weft/internal/cli/analyze"
	"github.com/weftnet/weft/internal/cni/cnierr"
	"github.com/weftnet/weft/internal/cni/netstatus"
	"github.com/weftnet/weft/internal/cni/planner"
	"github.com/weftnet/weft/internal/rule"
)

// breaks reports whether a lint warning means that a running pod loses traffic. addressless says whether
// one of its interfaces has no address.
func breaks(id rule.ID, addressless bool) bool {
	return slices.Contains([]rule.ID{rule.SecondDefaultRoute, rule.ConflictingRoutes, rule.PrimarySubnetOverlap, rule.DisabledIPv6}, id) ||
		id == rule.NoAddress && addressless
}

func misconfigured(id rule.ID, message string) *Failure {
	r, _ := rule.Lookup(id)
	return &Failure{
		Cause: Misconfigured, Rule: id, Message: message,
		Remedy: r.Remedy + "; then recreate the pod. If it is intended, add " + string(id) + " to the annotation " +
			rule.IgnoreAnnotation + " of the pod, or of the NetworkAttachmentDefinition that the error starts with",
	}
}

func describe(f analyze.Finding) string {
	return (&cnierr.Error{Object: f.Object, Field: f.Field, Text: f.Text}).Error() + f.Rule.Suffix()
}

// checkWarnings turns the warnings that break a running pod into failures.
func (d *Diagnosis) checkWarnings(warnings []analyze.Finding, addressless bool) {
	for _, f := range warnings {
		if breaks(f.Rule, addressless) {
			d.fail(misconfigured(f.Rule, describe(f)))
		}
	}
}

func (d *Diagnosis) failures() []*Failure {
	if d == nil || d.Failure == nil {
		return nil
	}
	return append([]*Failure{d.Failure}, d.Others...)
}

func (d *Diagnosis) failedBy(id rule.ID) bool {
	return slices.ContainsFunc(d.failures(), func(f *Failure) bool { return f.Rule == id })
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
	if attached := ex.attached(); ex.running && len(attached) > 0 && ex.attachedAt(attached[0]).Sub(eventTime(e)) > time.Minute {
		return // it is about an attempt that failed
	}
	for _, m := range regexp.MustCompile(`(?:; )?(.+? \[([a-z][a-z0-9-]+)\])`).FindAllStringSubmatch(e.Message, -1) {
		switch id := rule.ID(m[2]); {
		case ex.ignores(id) || ex.failedBy(id):
		case ex.running && breaks(id, ex.addressless()):
			f := misconfigured(id, m[1])
			f.Time = eventTime(e)
			ex.fail(f)
		default:
			ex.Warnings = append(ex.Warnings, "at the pod's start: "+m[1])
		}
	}
}
