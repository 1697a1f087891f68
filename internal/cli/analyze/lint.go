// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package analyze

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/weftnet/weft/internal/cli/get"
	"github.com/weftnet/weft/internal/cni/cnierr"
	"github.com/weftnet/weft/internal/cni/netconf"
	"github.com/weftnet/weft/internal/cni/plan"
	"github.com/weftnet/weft/internal/cni/planner/manifests"
	"github.com/weftnet/weft/internal/cni/selection"
)

// Report is the result of Lint. Findings are unique and sorted by file and line.
type Report struct {
	Faults   []Finding `json:"faults"`
	Warnings []Finding `json:"warnings"`
	Checked  Checked   `json:"checked"`
	// Skipped counts unchecked objects by kind, plus "malformed" and "non-manifest file".
	Skipped map[string]int `json:"skipped"`
}

// Checked counts the inputs that Lint validated.
type Checked struct {
	Files          int `json:"files"`
	Pods           int `json:"pods"`
	Networks       int `json:"networks"`       // NetworkAttachmentDefinitions
	Configurations int `json:"configurations"` // CNI configuration files
	DRAObjects     int `json:"draObjects"`     // driver configurations, claims, claim templates and device classes
}

// Lint validates every object, and every pod together with the networks it requests.
func (w *World) Lint(ctx context.Context) *Report {
	l := linter{World: w, seen: map[Finding]bool{}}
	for _, p := range w.problems {
		l.add(w.problem(p))
	}
	l.add(w.findings...)
	for _, c := range w.networks {
		_, err := netconf.ParseNetwork(c.data, "file "+c.file)
		l.add(w.faults(err)...)
	}
	for _, nad := range w.Set.NADs {
		l.nad(ctx, nad)
	}
	l.plan(ctx, nil) // errors in the configuration alone
	for i := range w.Set.Pods {
		pod := &w.Set.Pods[i]
		if pod.HostNetwork {
			l.add(w.hostNetworkWarnings(pod)...)
			continue
		}
		l.plan(ctx, pod)
	}
	l.add(w.mistakes...)
	l.addresses()
	l.driver()
	return l.report()
}

type linter struct {
	*World
	found []Finding
	seen  map[Finding]bool // keys have a nil Source
}

// plan plans a pod and adds the findings, except those about the objects in drop.
func (l *linter) plan(ctx context.Context, pod *manifests.Pod, drop ...string) {
	out, _, err := l.run(ctx, pod)
	findings := l.faults(err)
	for _, v := range out.Warnings {
		findings = append(findings, l.warning(v))
	}
	l.add(slices.DeleteFunc(findings, func(f Finding) bool { return slices.Contains(drop, f.Object) })...)
}

// add drops duplicates, which arise when several pods use one network.
func (l *linter) add(findings ...Finding) {
	for _, f := range findings {
		key := f
		key.Source = nil
		if f.Object == "document" && f.Source != nil {
			key.Text += f.Source.String()
		}
		if !l.seen[key] {
			l.seen[key] = true
			l.found = append(l.found, f)
		}
	}
}

// nad validates a NAD by planning a synthetic pod that requests it.
func (l *linter) nad(ctx context.Context, nad manifests.NAD) {
	object := nadObject(nad.Ref)
	names := map[string]error{"metadata.name": selection.ObjectName(nad.Ref.Name), "metadata.namespace": selection.Namespace(nad.Ref.Namespace)}
	bad := false
	for _, field := range []string{"metadata.namespace", "metadata.name"} {
		if err := names[field]; err != nil {
			bad = true
			l.add(Finding{Severity: SeverityFault, Source: l.source(object, field, "", -1), Object: object, Field: field, Text: err.Error()})
		}
	}
	if bad {
		return // no pod can name it
	}
	resource := strings.TrimSpace(nad.ResourceName)
	l.plan(ctx, &manifests.Pod{
		Pod: plan.Pod{
			Namespace: nad.Ref.Namespace, Name: "lint",
			Annotations: map[string]string{plan.NetworksAnnotation: nad.Ref.Namespace + "/" + nad.Ref.Name},
		},
		Limits: map[string]int{resource: plan.MaxNetworks},
	}, podObject(nad.Ref.Namespace, "lint"))
}

// warn adds a warning about a field of a pod or NAD.
func (l *linter) warn(object, field, format string, args ...any) {
	l.add(l.warning(cnierr.Warning{Object: object, Field: field, Text: fmt.Sprintf(format, args...)}))
}

// hostNetworkWarnings reports network annotations on a hostNetwork pod.
func (w *World) hostNetworkWarnings(pod *manifests.Pod) []Finding {
	var findings []Finding
	for _, key := range []string{plan.DefaultNetworkAnnotation, plan.NetworksAnnotation} {
		if strings.TrimSpace(pod.Annotations[key]) == "" {
			continue
		}
		object, field := podObject(pod.Namespace, pod.Name), "annotation "+key
		findings = append(findings, Finding{
			Severity: SeverityWarning, Source: w.source(object, field, "", -1), Object: object, Field: field,
			Text: "has no effect, since spec.hostNetwork is true: " + get.HostNetworkText,
		})
	}
	return findings
}

func (l *linter) report() *Report {
	r := &Report{Faults: []Finding{}, Warnings: []Finding{}, Skipped: l.skipped, Checked: Checked{DRAObjects: len(l.driverObjects)}}
	r.Checked.Files, r.Checked.Pods, r.Checked.Networks, r.Checked.Configurations = l.Counts()
	slices.SortStableFunc(l.found, func(a, b Finding) int {
		var none Source
		at, bt := &none, &none // findings without a position sort first
		if a.Source != nil {
			at = a.Source
		}
		if b.Source != nil {
			bt = b.Source
		}
		return cmp.Or(cmp.Compare(at.File, bt.File), cmp.Compare(at.Line, bt.Line))
	})
	for _, f := range l.found {
		if f.Severity == SeverityFault {
			r.Faults = append(r.Faults, f)
		} else {
			r.Warnings = append(r.Warnings, f)
		}
	}
	return r
}
