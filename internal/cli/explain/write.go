// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package explain

import (
	"cmp"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/weftnet/weft/internal/cli/lint"
	"github.com/weftnet/weft/internal/cli/output"
	"github.com/weftnet/weft/internal/cni/plan"
)

// WriteTable prints the verdict, and those findings of the plan that it does not repeat.
func (e *Explanation) WriteTable(w io.Writer) error {
	others := lint.Explanation{Pods: slices.Clone(e.plan.Pods), Problems: e.plan.Problems}
	for i, pod := range others.Pods {
		others.Pods[i].Faults = slices.DeleteFunc(slices.Clone(pod.Faults), e.Diagnosis.quotes)
		others.Pods[i].Warnings = slices.DeleteFunc(slices.Clone(pod.Warnings), e.Diagnosis.quotes)
	}

	p := output.Page{W: w}
	d := e.verdict()
	d.writeVerdict(&p)
	err := others.WriteBrief(w)
	if e.Diagnosis == nil {
		d.Unseen = e.Unseen
	}
	d.writeOpenPoints(&p)
	return cmp.Or(err, p.Err)
}

// quotes reports whether the verdict already shows a finding.
func (d *Diagnosis) quotes(f lint.Finding) bool {
	text := f.Message()
	return slices.ContainsFunc(d.failures(), func(shown *Failure) bool { return strings.Contains(shown.Message, text) })
}

// WriteWide prints the verdict, then the plan.
func (e *Explanation) WriteWide(w io.Writer) error {
	p := output.Page{W: w}
	d := e.verdict()
	d.writeVerdict(&p)
	d.writeOpenPoints(&p)
	p.Line("")
	if p.Err != nil {
		return p.Err
	}
	return e.plan.WriteTable(w)
}

// verdict returns the diagnosis, or a substitute for a pod of which the agent has only a plan.
func (e *Explanation) verdict() *Diagnosis {
	if e.Diagnosis != nil {
		return e.Diagnosis
	}
	d := &Diagnosis{Pod: e.Pods[0].Namespace + "/" + e.Pods[0].Name, State: "has no networks from Weft; its plan is valid"}
	if e.plan.Faulty() {
		d.State = "cannot get its networks, because its plan is invalid"
	}
	return d
}

func (d *Diagnosis) writeVerdict(p *output.Page) {
	const errorLabel = "  Error:"
	p.Line("Pod %s %s.", d.Pod, d.State)

	var rows [][]string
	for _, e := range d.interfaces {
		rows = append(rows, []string{"  " + e.Interface, e.Name, strings.Join(e.IPs, ", ")})
	}
	if d.Failure != nil {
		rows = append(rows, []string{"  Node:", output.Dash(d.Node)})
	}
	for _, f := range d.failures() {
		rows = append(rows, []string{"  Cause:", string(f.Cause)}, []string{errorLabel, f.Message})
		if !f.Time.IsZero() {
			rows = append(rows, []string{"  Last seen:", output.Ago(time.Now(), f.Time)})
		}
		rows = append(rows, []string{"  Remedy:", f.Remedy})
	}
	for _, text := range d.Leases {
		rows = append(rows, []string{"  Lease:", text})
	}

	for i, line := range output.Align(rows) {
		if rows[i][0] == errorLabel {
			p.Wrap(line, len(line)-len(output.Cell(rows[i][1])))
		} else {
			p.Line("%s", line)
		}
	}

	for _, text := range d.Warnings {
		p.Wrap("  warning: "+text, len("  warning: "))
	}
	if d.Failure == nil && d.attachment == noneRequested {
		p.Wrap("  To request one, put the annotation "+plan.NetworksAnnotation+" on the pod. "+
			"In a Deployment or another workload, it belongs in spec.template.metadata.annotations.", len("  "))
	}
	if d.Failure == nil && d.State == waiting {
		p.Line("  No network failure is known. kubectl describe pod shows other causes, such as volumes and images.")
	}
}

func (d *Diagnosis) writeOpenPoints(p *output.Page) {
	for _, text := range d.Unseen {
		p.Line("  Not checked: %s", text)
	}
	p.List("If a connection fails, check its routes and policies, and then the network:", d.Next)
}
