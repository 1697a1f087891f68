// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

// Package local lists the links among which a NAD's host link is chosen.
//
// weft-cni and the agent run in the host's network namespace, where that needs no capability.
package local

import (
	"encoding/json"
	"net/netip"
	"slices"

	"github.com/weftnet/weft/internal/cni/cnierr"
	"github.com/weftnet/weft/internal/cni/hostlink"
	"github.com/weftnet/weft/internal/cni/plan"
	"github.com/weftnet/weft/internal/host/kernel"
)

// All returns every link of the caller's namespace.
func All() ([]kernel.Link, error) {
	ns, err := kernel.OpenNetns("/proc/thread-self/ns/net")
	if err != nil {
		return nil, err
	}
	defer ns.Close()
	return ns.Links()
}

// Links returns the Candidates of the caller's namespace.
func Links() ([]hostlink.Link, error) {
	all, err := All()
	return Candidates(all), err
}

// Candidates returns links without lo and link-local addresses. Veths come last, because most belong to pods
// and errors list only the first links.
func Candidates(all []kernel.Link) []hostlink.Link {
	var links, veths []hostlink.Link
	for _, l := range all {
		link := hostlink.Link{
			Name:     l.Name,
			AltNames: l.AltNames,
			Addrs:    slices.DeleteFunc(slices.Clone(l.Addrs), func(p netip.Prefix) bool { return p.Addr().Is6() && p.Addr().IsLinkLocalUnicast() }),
		}
		if l.Kind == "veth" {
			veths = append(veths, link)
		} else if l.Name != "lo" {
			links = append(links, link)
		}
	}
	return append(links, veths...)
}

// File answers plan.NeedLinks.
func File() plan.File {
	links, err := Links()
	if err != nil {
		return plan.File{Need: plan.NeedLinks, Warnings: []cnierr.Warning{{Object: "node", Text: err.Error()}}}
	}
	data, _ := json.Marshal(links) // cannot fail for these types
	return plan.File{Need: plan.NeedLinks, Found: true, Data: data}
}
