// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package diagnose

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/weftnet/weft/internal/agent/debug"
	"github.com/weftnet/weft/internal/cli"
	"github.com/weftnet/weft/internal/cli/analyze"
	"github.com/weftnet/weft/internal/cli/output"
	"github.com/weftnet/weft/internal/cni/cnierr"
	"github.com/weftnet/weft/internal/kube/rest"
)

// An Explanation is the output of explain pod: the pod's plan and what happened to it.
type Explanation struct {
	*analyze.Explanation
	Diagnosis *Diagnosis `json:"diagnosis,omitempty"`

	plan *analyze.Explanation // unchanged; in the embedded copy a failed pod is not OK
}

// FromCluster explains a pod using the API server. conf and binDir are the values of
// --conf and --bin-dir.
func FromCluster(ctx context.Context, api *rest.Client, namespace, name, conf, binDir string) (*Explanation, error) {
	inputs, err := analyze.Live(api, conf)
	if err != nil {
		return nil, &cli.UsageError{Err: err}
	}
	pod, err := api.Pod(ctx, namespace, name)
	if err != nil {
		return nil, err
	}
	d, err := Pod(ctx, api, *pod)
	if err != nil {
		return nil, err
	}
	if err := inputs.Fetch(ctx, namespace, name); err != nil {
		return nil, err
	}
	planned, err := inputs.Explain(ctx, namespace+"/"+name, binDir)
	if err == nil {
		return combine(planned, d), nil
	}
	if d.Failure == nil {
		return nil, err
	}
	// The built-in view and edit roles cannot read NADs, but the failure is already known.
	d.Unseen = append(d.Unseen, "the pod's plan: "+output.FirstError(err))
	return combine(&analyze.Explanation{Pods: []analyze.PodPlan{}, Problems: []analyze.Finding{}, Unseen: []string{}}, d), nil
}

// FromAgent explains a pod using the agent on its node.
func FromAgent(ctx context.Context, agent *debug.Client, namespace, name, binDir string) (*Explanation, error) {
	planned, err := analyze.ExplainByAgent(ctx, agent, namespace, name, binDir)
	if err != nil {
		return nil, err
	}
	var d *Diagnosis
	if top, err := agent.Top(ctx); err == nil {
		d = onNode(top, namespace+"/"+name, planned.Pods[0].Sandboxes)
	} else {
		planned.Unseen = append(planned.Unseen, "the pod's recent errors, which the agent did not provide")
	}
	return combine(planned, d), nil
}

// Faulty reports whether the pod has failed or its plan would fail.
func (e *Explanation) Faulty() bool {
	return e.plan.Faulty() || e.Diagnosis != nil && e.Diagnosis.Failure != nil
}

// combine joins the plan of one pod with its diagnosis, which may be nil.
func combine(planned *analyze.Explanation, d *Diagnosis) *Explanation {
	e := &Explanation{Explanation: new(*planned), Diagnosis: d, plan: planned}
	if d == nil || len(planned.Pods) == 0 {
		return e
	}
	e.Pods = slices.Clone(planned.Pods)
	pod := &e.Pods[0]
	if d.Failure == nil && d.State == waiting && len(pod.Faults) > 0 { // no event yet, or it has expired
		f := pod.Faults[0]
		d.Failure = Classify("InvalidNetworks", (&cnierr.Error{Object: f.Object, Field: f.Field, Text: f.Text}).Error())
	}
	pod.OK = pod.OK && d.Failure == nil
	return e
}

// WriteTable is like WriteWide, but when the pod failed despite a valid plan it prints only the plan's
// warnings, which may name the cause.
func (e *Explanation) WriteTable(w io.Writer) error {
	if e.Faulty() && !e.plan.Faulty() {
		return errors.Join(e.Diagnosis.WriteTable(w), e.plan.WriteWarnings(w))
	}
	return e.WriteWide(w)
}

// WriteWide prints the plan, then the diagnosis.
func (e *Explanation) WriteWide(w io.Writer) error {
	if err := e.plan.WriteTable(w); err != nil || e.Diagnosis == nil {
		return err
	}
	fmt.Fprintln(w)
	return e.Diagnosis.WriteTable(w)
}
