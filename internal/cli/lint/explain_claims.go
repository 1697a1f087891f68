// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package lint

import (
	"encoding/json"
	"maps"
	"slices"
	"strings"

	"github.com/weftnet/weft/api/v2alpha1"
	"github.com/weftnet/weft/internal/cli/output"
	"github.com/weftnet/weft/internal/cni/plan"
	"github.com/weftnet/weft/internal/cni/validate"
	dravalidate "github.com/weftnet/weft/internal/dra/validate"
)

// ClaimPlan says what a ResourceClaim or ResourceClaimTemplate asks for.
type ClaimPlan struct {
	Kind      string        `json:"kind"`
	Namespace string        `json:"namespace"`
	Name      string        `json:"name"`
	Source    *Source       `json:"source,omitempty"` // nil if a pod names a claim that is not in the input
	Pods      []string      `json:"pods"`             // the explained pods that use it
	Requests  []RequestPlan `json:"requests"`
}

// RequestPlan is one request, or one alternative of a request.
type RequestPlan struct {
	Name  string `json:"name"`
	Class string `json:"class"`
	Count int64  `json:"count,omitempty"` // 0 for all matching devices
	// Decisions has the subject pool, and then one for each parameter.
	Decisions []Decision `json:"decisions"`
}

// explainClaims describes the claims of the pods, and with unused also those of no pod.
func (w *World) explainClaims(pods []*plan.Pod, unused bool) (all []ClaimPlan) {
	positions := map[claimRef]int{}
	planOf := func(ref claimRef) *ClaimPlan {
		if _, ok := positions[ref]; !ok {
			positions[ref] = len(all)
			all = append(all, ClaimPlan{Kind: ref.kind, Namespace: ref.namespace, Name: ref.name, Pods: []string{}, Requests: []RequestPlan{}})
		}
		return &all[positions[ref]]
	}
	for _, pod := range pods {
		for _, claim := range w.workloads[validate.PodObject(pod.Namespace, pod.Name)].claims {
			p := planOf(claim.ref)
			p.Pods = append(p.Pods, pod.Name)
		}
	}
	cluster, claims, _ := w.driverCluster()
	for i, o := range w.driverObjects {
		ref := claimRef{o.kind, o.namespace, o.name}
		if _, used := positions[ref]; claims[i] == nil || o.kind == dravalidate.KindClass || (!used && !unused) {
			continue
		}
		p := planOf(ref)
		p.Source = &Source{File: o.file, Line: o.from + o.node.Line}
		p.Requests = []RequestPlan{} // a later definition replaces an earlier one
		for _, preview := range cluster.Previews(claims[i]) {
			p.Requests = append(p.Requests, newRequestPlan(preview))
		}
	}
	return all
}

func newRequestPlan(p dravalidate.Preview) RequestPlan {
	r := RequestPlan{Name: p.Name, Class: p.DeviceClassName, Decisions: poolDecisions(p)}
	if p.AllocationMode != "All" {
		r.Count = max(p.Count, 1)
	}
	merged := fieldTexts(p.Config)
	ofClass := fieldTexts(p.ClassConfig)
	for _, key := range slices.Sorted(maps.Keys(merged)) {
		d := Decision{Subject: key, Value: merged[key], Reason: "set by the claim"}
		if ofClass[key] == merged[key] {
			d.Reason = "set by the class"
		} else if ofClass[key] != "" {
			d.Reason += "; the class has " + ofClass[key]
		}
		r.Decisions = append(r.Decisions, d)
	}
	return r
}

// poolDecisions names a request's pools with their filters, or says why they are unknown.
func poolDecisions(p dravalidate.Preview) (all []Decision) {
	for _, pool := range p.Pools {
		d := Decision{Subject: "pool", Value: pool.Name, Reason: filterText(pool.Filter)}
		if !slices.Contains(all, d) { // many nodes define the same pool
			all = append(all, d)
		}
	}
	unknown := Decision{Subject: "pool", Value: "unknown", Reason: "no selector compares the attribute pool with a name"}
	switch {
	case len(all) > 0:
		return all
	case !p.ClassKnown:
		unknown.Reason = "the class is not in the input"
	case !p.Own:
		unknown.Reason = "the class does not name Weft's network driver"
	}
	return []Decision{unknown}
}

func filterText(filter *v2alpha1.DeviceFilter) string {
	if filter == nil {
		return "no driver configuration in the input gives it devices"
	}
	fields := fieldTexts(*filter)
	if len(fields) == 0 {
		return "has all devices"
	}
	var tests []string
	for _, key := range slices.Sorted(maps.Keys(fields)) {
		tests = append(tests, key+": "+fields[key])
	}
	return strings.Join(tests, ", ")
}

// fieldTexts returns the fields that are set, by their names in a manifest. Values are JSON without quotes.
func fieldTexts[T v2alpha1.DeviceConfig | v2alpha1.DeviceFilter](v T) map[string]string {
	var fields map[string]json.RawMessage
	data, _ := json.Marshal(v) // both types always give an object
	_ = json.Unmarshal(data, &fields)
	texts := map[string]string{}
	for key, value := range fields {
		texts[key] = strings.ReplaceAll(string(value), `"`, "")
	}
	return texts
}

func (c *ClaimPlan) object() string { return claimRef{c.Kind, c.Namespace, c.Name}.object() }

// objects returns the names that the claim and its classes have in findings.
func (c *ClaimPlan) objects() []string {
	all := []string{c.object()}
	for _, r := range c.Requests {
		all = append(all, claimRef{kind: dravalidate.KindClass, name: r.Class}.object())
	}
	return all
}

func (c *ClaimPlan) write(page *output.Page) {
	if c.Source == nil {
		page.Line("%s is not in the input", c.object())
	} else {
		page.Line("%s  %s", c.object(), c.Source)
	}
	if len(c.Pods) > 0 {
		page.Line("  used by %s", strings.Join(c.Pods, ", "))
	}
	for _, r := range c.Requests {
		devices := "all devices"
		if r.Count > 0 {
			devices = output.Count(int(r.Count), "device")
		}
		page.Line("  request %s: %s of class %s", r.Name, devices, r.Class)
		writeDecisions(page, "     ", r.Decisions)
	}
	page.Line("")
}
