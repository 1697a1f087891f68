// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package validate

import (
	"cmp"
	"errors"
	"strings"

	"github.com/weftnet/weft/internal/cni/netconf"
	"github.com/weftnet/weft/internal/cni/plan"
	"github.com/weftnet/weft/internal/rule"
)

// Summary is what lists of networks show of a NAD.
type Summary struct {
	Types   []string `json:"t,omitempty"` // its plugins, in order; empty without spec.config
	IPAM    []string `json:"i,omitempty"` // their IPAM plugins
	Problem string   `json:"p,omitempty"` // the first reason why pods cannot use the NAD
}

// Summarize returns the summary of a NAD.
func Summarize(ref plan.NADRef, nad plan.NAD) Summary {
	s := Outline(nad.Config)
	if found := Network(ref, nad, Node{}); len(found) > 0 && found[0].Severity == rule.Fault {
		s.Problem = cmp.Or(s.Problem, found[0].Field+": "+found[0].Text)
	}
	return s
}

// Outline is a cheaper Summarize that only parses spec.config, and so finds only malformed ones.
func Outline(config string) (s Summary) {
	if strings.TrimSpace(config) == "" {
		return s
	}
	network, err := netconf.ParseNetwork([]byte(config), "")
	if err != nil && !errors.Is(err, netconf.ErrNoPlugins) { // the plugins can be in files on the node
		first, _, _ := strings.Cut(err.Error(), "\n")
		s.Problem = "spec.config " + first
	}
	for _, p := range network.Plugins {
		if p.Type != "" { // empty for an invalid entry
			s.Types = append(s.Types, p.Type)
		}
		if p.IPAM != "" {
			s.IPAM = append(s.IPAM, p.IPAM)
		}
	}
	return s
}

// NeedsPodLinks reports whether a network builds on interfaces that the pod has from other networks, as a bond of
// two VFs does.
func NeedsPodLinks(config string) bool {
	network, _ := netconf.ParseNetwork([]byte(config), "") // an invalid one has no plugins
	if len(network.Plugins) == 0 {
		return false
	}
	conf := network.Plugins[0].Settings()
	return conf.LinksInContainer || conf.LinkInContainer
}
