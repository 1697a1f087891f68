// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package lint

import (
	"cmp"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"

	"github.com/weftnet/weft/internal/cli/output"
	"github.com/weftnet/weft/internal/cni/plan"
	"github.com/weftnet/weft/internal/cni/validate"
)

func writeFindings(p *output.Page, indent string, findings []Finding) {
	for _, f := range findings {
		p.Wrap(indent+f.String(), len(indent)+4)
		for _, also := range f.Also {
			p.Line("%s%s: note: the same applies here", indent, &also)
		}
	}
}

// WriteTable prints one line per finding, which is wrapped only on a terminal.
func (r *Report) WriteTable(w io.Writer) error {
	p := output.Page{W: w}
	writeFindings(&p, "", r.Faults)
	writeFindings(&p, "", r.Warnings)
	return p.Err
}

// skippedCounts lists what was skipped. It adds up the objects if they have many kinds, as in a whole repository.
func (r *Report) skippedCounts() (counts []string) {
	const maxListed = 10
	var kinds, objects int
	for _, kind := range slices.Sorted(maps.Keys(r.Skipped)) {
		if len(r.Skipped) <= maxListed || kind == skippedFile || kind == skippedTemplate || kind == skippedMalformed {
			counts = append(counts, fmt.Sprint(r.Skipped[kind], " ", kind))
		} else {
			kinds++
			objects += r.Skipped[kind]
		}
	}
	if kinds > 0 {
		counts = append(counts, fmt.Sprintf("%d objects of %d other kinds", objects, kinds))
	}
	return counts
}

// Summary returns the report's counts as one line.
func (r *Report) Summary() string {
	return fmt.Sprintf("%s, %s in %s: checked %s, %s, %s, %s; skipped %s",
		output.Count(len(r.Faults), "fault"), output.Count(len(r.Warnings), "warning"), output.Count(r.Checked.Files, "file"),
		output.Count(r.Checked.Pods, "pod"), output.Count(r.Checked.Networks, "network"), output.Count(r.Checked.Configurations, "configuration"),
		output.Count(r.Checked.DRAObjects, "DRA object"), output.Printable(cmp.Or(strings.Join(r.skippedCounts(), ", "), "nothing")))
}

// WriteTable prints each pod's attachments and the decisions behind them, and then the claims.
func (e *Explanation) WriteTable(w io.Writer) error {
	p := output.Page{W: w}
	writeFindings(&p, "", e.Problems)
	for _, pod := range e.Pods {
		p.Line("%s", strings.TrimRight(fmt.Sprintf("pod %s/%s  %s", pod.Namespace, pod.Name, pod.Source), " "))
		p.Table(pod.rows)
		pod.writeFilters(&p)
		writeDecisions(&p, "  ", pod.Decisions)
		for i, a := range pod.Attachments {
			a.write(&p, i)
		}
		writeFindings(&p, "  ", pod.Warnings)
		writeFindings(&p, "  ", pod.Faults)
		switch {
		case pod.OK && pod.onlyPrimary():
			p.Line("  plan: valid; the pod's annotations request no secondary network")
		case pod.OK:
			p.Line("  plan: valid")
		default:
			first := pod.Faults[0]
			p.Line("  plan: invalid (CNI error %d); first error in %s", first.Code, strings.TrimSpace(first.Object+" "+first.Field))
		}
		p.Line("")
	}
	for _, claim := range e.Claims {
		claim.write(&p)
	}
	p.List("Not checked:", e.Unseen)
	return p.Err
}

// write prints the attachment with the given index, and its decisions.
func (a Attachment) write(p *output.Page, index int) {
	plugins := cmp.Or(strings.Join(a.Plugins, ", "), "none")
	decisions := a.Decisions
	if a.Default && a.Network == placeholderNetwork && plugins == validate.PlaceholderType {
		// These would only describe lint's own stand-in. What the pod requests of it, such as a route, still shows.
		assumed := []plan.Subject{plan.SubjectNetwork, plan.SubjectConfiguration, plan.SubjectName, plan.SubjectVersion, plan.SubjectInterface}
		decisions = slices.DeleteFunc(slices.Clone(decisions), func(d Decision) bool { return slices.Contains(assumed, plan.Subject(d.Subject)) })
		plugins = "stands for the cluster's primary network"
	}
	p.Line("  %d  %s  %s  (%s)", index, a.Interface, a.Network, plugins)
	writeDecisions(p, "     ", decisions)
}

func writeDecisions(p *output.Page, indent string, all []Decision) {
	rows := make([][]string, len(all))
	for i, d := range all {
		rows[i] = []string{indent + d.Subject, d.Value, d.Reason, d.Source.String()}
	}
	p.Table(rows)
}
