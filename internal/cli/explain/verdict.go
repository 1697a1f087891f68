// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package explain

import (
	"slices"
	"strings"

	"github.com/weftnet/weft/internal/agent/debug"
	"github.com/weftnet/weft/internal/cli/lint"
	"github.com/weftnet/weft/internal/cli/output"
	"github.com/weftnet/weft/internal/facts"
)

// An attachment says how much is known about the networks of a running pod that has no failure.
type attachment int

const (
	allAttached   attachment = iota
	noneRequested            // the pod has neither a secondary network nor a claim, and requests none
	onlyClaims               // it has claims, but no secondary network from an annotation or a default
	unconfirmed              // nothing shows that it has a network that it requests
)

// String returns the start of the verdict.
func (a attachment) String() string {
	switch a {
	case noneRequested:
		return "requests no secondary network in its annotations"
	case onlyClaims:
		return "was started with its ResourceClaims, and its annotations request no network"
	case unconfirmed:
		return "is running, but is not known to have every network that it requests"
	default:
		return "was attached to its networks"
	}
}

// classifyAttachment compares the requests of a running pod with its network-status.
func (ex *examination) classifyAttachment() {
	requests := len(ex.networks.Networks) > 0
	hasClaims := len(ex.pod.Spec.ResourceClaims) > 0 || ex.pod.Status.ExtendedResourceClaimStatus != nil
	switch {
	case requests && !ex.networks.Complete:
		// This is no failure, because the namespace of an unqualified default-network is only assumed here.
		ex.attachment = unconfirmed
		ex.Unseen = append(ex.Unseen, "whether the pod has the default-network that it requests: "+ex.networks.Problem)
	case requests || len(ex.attached()) > 0:
		ex.attachment = allAttached
	case hasClaims:
		ex.attachment = onlyClaims
	default:
		ex.attachment = noneRequested
	}
}

// classifySandbox compares the current plan of a running pod with its sandbox, which is zero if Weft has no record.
func (d *Diagnosis) classifySandbox(planned []lint.Attachment, s debug.Sandbox) {
	plansNAD := slices.ContainsFunc(planned, func(a lint.Attachment) bool { return !a.Default || facts.IsNAD(a.Network) })
	hasSecondary := slices.ContainsFunc(s.Attachments, func(a debug.Attachment) bool { return !a.Default })
	switch missing := missingNetworks(planned, s.Attachments); {
	case !s.Finished:
		d.attachment = unconfirmed
		d.Unseen = append(d.Unseen, "which networks the pod has, because Weft has no record of attaching it")
	case len(missing) > 0:
		d.attachment = unconfirmed
		d.Warnings = append(d.Warnings, "the pod has no interface for "+strings.Join(missing, ", ")+
			"; if that network was added after the pod started, recreate the pod, or wait for hot-plug (Helm value upkeep.hotPlug=true)")
	case !plansNAD && !hasSecondary && len(planned) > 0: // a plan that has failed may be empty
		d.attachment = noneRequested
	}
}

// missingNetworks returns the planned secondary networks that have no attachment. Each attachment counts once.
func missingNetworks(planned []lint.Attachment, attachments []debug.Attachment) (missing []string) {
	available := map[string]int{}
	for _, a := range attachments {
		if !a.Default && a.Phase == debug.PhaseDone {
			available[a.Network]++
		}
	}
	for _, a := range planned {
		if a.Default || a.Network == "" {
			continue
		}
		available[a.Network]--
		if available[a.Network] < 0 {
			missing = append(missing, a.Network)
		}
	}
	return missing
}

// conclude words the state of a running pod that has no failure. Call it after all checks, with the findings of the
// pod's plan.
func (d *Diagnosis) conclude(faults, warnings int) {
	count := ""
	if all := warnings + len(d.Warnings); all > 0 {
		count = " (" + output.Count(all, "warning") + ")"
	}

	const cannotRestart = ", but the faults below would keep it from starting again"
	switch {
	case d.State == unchecked:
		d.State = d.attachment.String() + "; some checks did not finish"
	case d.State != complete:
	case faults > 0 && d.attachment == allAttached:
		d.State = d.attachment.String() + cannotRestart
	case faults > 0:
		d.State = "is running" + cannotRestart
	case d.attachment == unconfirmed:
		d.State = d.attachment.String() + count
	default:
		d.State = d.attachment.String() + "; no fault is known" + count
	}
}
