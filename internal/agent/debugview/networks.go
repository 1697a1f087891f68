// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package debugview

import (
	"cmp"
	"encoding/json"
	"slices"
	"strings"

	"github.com/weftnet/weft/internal/agent/debug"
	"github.com/weftnet/weft/internal/cni/cnierr"
	"github.com/weftnet/weft/internal/cni/plan"
	"github.com/weftnet/weft/internal/cni/validate"
	"github.com/weftnet/weft/internal/kube/informers"
)

// Networks implements debug.View.
func (v *View) Networks() []debug.Network {
	used := v.podsByNetwork()
	var all []debug.Network
	for _, n := range v.Cluster.NADs() {
		d := network(n)
		d.Pods = len(used[n.Namespace+"/"+n.Name])
		delete(used, n.Namespace+"/"+n.Name)
		all = append(all, d)
	}
	for name, pods := range used {
		if namespace, name, ok := strings.Cut(name, "/"); ok {
			all = append(all, debug.Network{Namespace: namespace, Name: name, Pods: len(pods), Gone: true})
		}
	}
	slices.SortFunc(all, func(a, b debug.Network) int {
		return cmp.Or(cmp.Compare(a.Namespace, b.Namespace), cmp.Compare(a.Name, b.Name))
	})
	return all
}

// podsByNetwork maps each network to the UIDs of the pods attached to it.
func (v *View) podsByNetwork() map[string]map[string]bool {
	used := map[string]map[string]bool{}
	for _, s := range v.Records.Sandboxes() {
		for i := range s.Attachments {
			a := &s.Attachments[i]
			if a.Undone {
				continue
			}
			if used[a.Network] == nil {
				used[a.Network] = map[string]bool{}
			}
			used[a.Network][s.PodUID] = true
		}
	}
	return used
}

func network(n *informers.NAD) debug.Network {
	d := debug.Network{
		Namespace: n.Namespace,
		Name:      n.Name,
		Resource:  strings.TrimSpace(n.Annotations[plan.ResourceNameAnnotation]),
		Problem:   n.Broken,
	}
	var s validate.Summary
	switch {
	case n.Broken != "":
		return d
	case n.Large > 0:
		_ = json.Unmarshal([]byte(n.Outline), &s) // from Outline, or empty if that was too large to cache
	default:
		s = validate.Summarize(plan.NADRef{Namespace: n.Namespace, Name: n.Name}, plan.NewNAD(n.Config, n.Annotations))
	}
	d.Types = s.Types
	d.IPAM = s.IPAM
	d.Problem = s.Problem
	return d
}

// maxProblem limits the error text in a cached outline, in bytes.
const maxProblem = 512

// Outline implements informers.Config.Outline. It runs in the watch of all NADs, so it does not plan.
func Outline(config string) string {
	o := validate.Outline(config)
	o.Problem = cnierr.Bound(o.Problem, maxProblem)
	b, err := json.Marshal(o)
	if err != nil {
		return "" // unreachable: the struct holds only strings
	}
	return string(b)
}
