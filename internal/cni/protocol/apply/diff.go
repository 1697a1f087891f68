// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package apply

import (
	"bytes"
	"maps"
	"slices"

	"github.com/weftnet/weft/internal/cni/plan"
	"github.com/weftnet/weft/internal/cni/record"
)

// Diff is the difference between a running pod's current and desired attachments.
type Diff struct {
	// All lists the kept and new attachments in plan order, then those to remove. Attach and Detach
	// are indices into it.
	All            []record.Attachment
	Attach, Detach []int
	// Changed describes requested changes that cannot be applied to an existing attachment.
	Changed []string
}

// Nothing reports whether there is nothing to attach or detach.
func (d *Diff) Nothing() bool { return len(d.Attach) == 0 && len(d.Detach) == 0 }

// Additions returns the attachments to create.
func (d *Diff) Additions() []plan.Attachment {
	all := make([]plan.Attachment, 0, len(d.Attach))
	for _, i := range d.Attach {
		all = append(all, d.All[i].Attachment)
	}
	return all
}

// Attached returns a pod's current attachments as input for the planner.
func Attached(s *record.Sandbox) []plan.Attached {
	var all []plan.Attached
	for i := range s.Attachments {
		if a := &s.Attachments[i]; a.Done && !a.Undone {
			all = append(all, a.Attached())
		}
	}
	return all
}

// Difference compares a running pod's record with a plan. The plan must be based on Attached, so that
// unchanged selections keep their interface names. Only networks from the annotation can change.
func Difference(s *record.Sandbox, p *plan.Plan) *Diff {
	d := &Diff{}
	kept := make([]bool, len(s.Attachments))
	keep := func(i int) {
		kept[i] = true
		if s.Attachments[i].Pending() {
			d.All = append(d.All, s.Attachments[i])
		}
	}

	for i := range s.Attachments {
		if a := &s.Attachments[i]; !a.Selected && !a.Auxiliary {
			keep(i)
		}
	}

	for i := range p.Attachments {
		want := &p.Attachments[i]
		if !want.Selected {
			continue
		}
		if j := indexOf(s, want); j >= 0 {
			d.compare(&s.Attachments[j].Attachment, want)
			keep(j)
			continue
		}
		d.Attach = append(d.Attach, len(d.All))
		d.All = append(d.All, record.Attachment{Attachment: *want})
	}

	for i := range s.Attachments {
		switch a := &s.Attachments[i]; {
		case kept[i]:
		case a.Auxiliary:
			keep(i)
		case a.Pending():
			d.Detach = append(d.Detach, len(d.All))
			d.All = append(d.All, *a)
		}
	}
	return d
}

// indexOf returns the index of the existing attachment that matches want, or -1.
func indexOf(s *record.Sandbox, want *plan.Attachment) int {
	return slices.IndexFunc(s.Attachments, func(a record.Attachment) bool {
		return a.Done && !a.Undone && a.Selected && a.Network == want.Network && a.Asked == want.Asked && a.IfName == want.IfName
	})
}

// compare adds to Changed if a kept attachment is now requested with other settings.
func (d *Diff) compare(had, want *plan.Attachment) {
	if what := changed(had, want); what != "" {
		d.Changed = append(d.Changed, "network "+want.Network+", interface "+want.IfName+": "+what+
			" cannot be changed on an attached network; remove the network from the annotation and add it again")
	}
}

// changed returns the first requested setting that differs, or "". Edits to the NAD itself do not
// affect running pods and are ignored.
func changed(had, want *plan.Attachment) string {
	for _, capability := range slices.Sorted(maps.Keys(want.RuntimeConfig)) {
		if before, ok := had.RuntimeConfig[capability]; ok && !bytes.Equal(before, want.RuntimeConfig[capability]) {
			return capability
		}
	}

	switch before, now := had.Options(), want.Options(); {
	case before.MAC != now.MAC:
		return "mac"
	case !slices.Equal(before.IPs, now.IPs):
		return "ips"
	case !slices.Equal(before.Gateways, now.Gateways):
		return "default-route"
	}
	return ""
}
