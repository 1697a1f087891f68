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

// Links returns the links of the caller's namespace without lo and link-local addresses. Veths come
// last, because most belong to pods and errors list only the first links.
func Links() ([]hostlink.Link, error) {
	ns, err := kernel.OpenNetns("/proc/thread-self/ns/net")
	if err != nil {
		return nil, err
	}
	defer ns.Close()
	all, err := ns.Links()
	var links, veths []hostlink.Link
	for _, l := range all {
		link := hostlink.Link{
			Name: l.Name, AltNames: l.AltNames,
			Addrs: slices.DeleteFunc(l.Addrs, func(p netip.Prefix) bool { return p.Addr().Is6() && p.Addr().IsLinkLocalUnicast() }),
		}
		if l.Kind == "veth" {
			veths = append(veths, link)
		} else if l.Name != "lo" {
			links = append(links, link)
		}
	}
	return append(links, veths...), err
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
