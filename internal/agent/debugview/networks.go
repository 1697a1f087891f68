// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package debugview

import (
	"cmp"
	"encoding/json"
	"errors"
	"slices"
	"strings"

	"github.com/weftnet/weft/internal/agent/debug"
	"github.com/weftnet/weft/internal/cni/cnierr"
	"github.com/weftnet/weft/internal/cni/netconf"
	"github.com/weftnet/weft/internal/cni/plan"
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
		Namespace: n.Namespace, Name: n.Name,
		Resource: strings.TrimSpace(n.Annotations[plan.ResourceNameAnnotation]), Problem: n.Broken,
	}
	var o networkOutline
	switch {
	case n.Broken != "":
		return d
	case n.Outline != "":
		_ = json.Unmarshal([]byte(n.Outline), &o) // produced by Outline
	case n.Config != "": // otherwise the config is in a file, or its outline was too large to cache
		o = outlineOf(n.Config)
	}
	d.Types, d.IPAM, d.Problem = o.Types, o.IPAM, o.Problem
	return d
}

// networkOutline summarizes a NAD config. The cache keeps it in place of a large config.
type networkOutline struct {
	Types   []string `json:"t,omitempty"`
	IPAM    []string `json:"i,omitempty"`
	Problem string   `json:"p,omitempty"`
}

func outlineOf(config string) (o networkOutline) {
	conf, err := netconf.ParseNetwork([]byte(config), "")
	if err != nil && !errors.Is(err, netconf.ErrNoPlugins) {
		o.Problem = strings.ReplaceAll(err.Error(), "\n", "; ")
	}
	for _, p := range conf.Plugins {
		o.Types = append(o.Types, p.Type)
		if p.IPAM != "" {
			o.IPAM = append(o.IPAM, p.IPAM)
		}
	}
	return o
}

// maxProblem limits the error text in a cached outline, in bytes.
const maxProblem = 512

// Outline implements informers.Config.Outline.
func Outline(config string) string {
	o := outlineOf(config)
	o.Problem = cnierr.Bound(o.Problem, maxProblem)
	b, err := json.Marshal(o)
	if err != nil {
		return "" // unreachable: the struct holds only strings
	}
	return string(b)
}
