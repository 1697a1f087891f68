// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package plugin

import (
	"bytes"
	"encoding/json"
	"net/netip"
	"slices"
	"strings"

	"github.com/weftnet/weft/internal/cni/plan"
	"github.com/weftnet/weft/internal/facts"
)

// maxBatch bounds the processes and descriptors of one call.
const maxBatch = 16

// batches splits the attachments into runs of indices whose plugins may run at the same time. types is
// concurrentPlugins. Order decides which of two routes to one destination wins, so attachments
// that share a destination are never in one batch. Nor are those that share a network name, under
// which plugins keep their state. Within a batch, interface indexes can differ from pod to pod, and so can
// the order of routes from DHCP or router advertisements.
//
// The CNI specification forbids parallel calls for one container, so no other type joins a batch:
// https://github.com/containernetworking/cni/blob/v1.3.1/SPEC.md
func batches(all []plan.Attachment, types []string) [][]int {
	var out [][]int
	var routed map[netip.Prefix]bool // destinations of the last batch; nil if nothing may join it
	for i, a := range all {
		if i == 0 || !independent(a, types) {
			out = append(out, []int{i})
			routed = nil
			continue
		}
		own := destinations(a)
		last := out[len(out)-1]
		closed := routed == nil || len(last) == maxBatch
		sharesRoute := slices.ContainsFunc(own, func(dst netip.Prefix) bool { return routed[dst] })
		sharesName := slices.ContainsFunc(last, func(j int) bool { return all[j].Conf.Name == a.Conf.Name })
		if closed || sharesRoute || sharesName {
			out = append(out, nil)
			routed = map[netip.Prefix]bool{}
		}
		out[len(out)-1] = append(out[len(out)-1], i)
		for _, dst := range own {
			routed[dst] = true
		}
	}
	return out
}

// independent reports whether all of an attachment's plugins are listed in types, leave the pod's other
// interfaces alone, and take their routes from the configuration.
func independent(a plan.Attachment, types []string) bool {
	if a.Default || a.Auxiliary {
		return false
	}
	for _, plugin := range a.Conf.Plugins {
		usesOtherLinks := plugin.Traits().Ordered || plugin.Settings().LinkInContainer
		routesKnown := plugin.IPAM == "" || facts.IPAM(plugin.IPAM).Configured || slices.Contains(types, plugin.IPAM)
		if !slices.Contains(types, plugin.Type) || usesOtherLinks || !routesKnown {
			return false
		}
	}
	return true
}

// destinations returns every subnet that an attachment's input mentions. That is a superset of its
// routes' destinations, and needs no knowledge of each IPAM plugin's keys.
func destinations(a plan.Attachment) []netip.Prefix {
	request, _ := json.Marshal(a.IPAM) // cannot fail: it was decoded from JSON
	all := append(prefixesInText(a.Args), prefixesInJSON(request)...)
	for _, value := range a.RuntimeConfig {
		all = append(all, prefixesInJSON(value)...)
	}
	for _, plugin := range a.Conf.Plugins {
		all = append(all, prefixesInJSON(plugin.Conf)...)
		if plugin.Settings().IsDefaultGateway {
			all = append(all, prefixesInText("0.0.0.0/0,::/0")...)
		}
	}
	return all
}

func prefixesInJSON(b []byte) (all []netip.Prefix) {
	d := json.NewDecoder(bytes.NewReader(b))
	d.UseNumber()
	for token, err := d.Token(); err == nil; token, err = d.Token() {
		if text, ok := token.(string); ok {
			all = append(all, prefixesInText(text)...)
		}
	}
	return all
}

// prefixesInText also understands CNI_ARGS and ranges of the form first-last/length.
func prefixesInText(text string) (all []netip.Prefix) {
	for word := range strings.FieldsFuncSeq(text, func(r rune) bool { return strings.ContainsRune(";=,- ", r) }) {
		if prefix, err := netip.ParsePrefix(word); err == nil {
			all = append(all, prefix.Masked())
		}
	}
	return all
}
