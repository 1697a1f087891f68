// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package sandbox

import (
	"errors"
	"fmt"
	"net/netip"
	"regexp"
	"slices"

	"github.com/weftnet/weft/internal/cni/hostlink"
	"github.com/weftnet/weft/internal/cni/hostlink/local"
	"github.com/weftnet/weft/internal/cni/netconf"
	"github.com/weftnet/weft/internal/cni/plan"
	"github.com/weftnet/weft/internal/cni/planner/manifests"
	"github.com/weftnet/weft/internal/facts"
)

// provideLinks returns an error for each link that cannot be created.
func (h *host) provideLinks(nads []manifests.NAD) (errs []error) {
	for _, nad := range nads {
		if err := h.provideLink(nad.NAD); err != nil {
			errs = append(errs, err)
		}
	}
	return errs
}

// provideLink creates a link that fits the first entry of a NAD's host-link annotation, unless the host
// has a match. ADD reports an invalid NAD.
func (h *host) provideLink(nad plan.NAD) error {
	choice, invalid := hostlink.Parse(nad.HostLink)
	if invalid != nil {
		return nil //nolint:nilerr // see above
	}
	links, err := local.Links()
	if _, missing := choice.Resolve(links); missing == nil || err != nil {
		return err
	}

	first := choice[0]
	name := regexp.MustCompile(`[*?]|\[(.)[^]]*]`).ReplaceAllStringFunc(first.Text, func(wildcard string) string {
		if len(wildcard) > 1 {
			return wildcard[1:2]
		}
		return "0"
	})
	if first.Subnet.IsValid() {
		name = fmt.Sprint("lan", len(links))
	}

	network, _ := netconf.ParseNetwork([]byte(nad.Config), "")
	if slices.ContainsFunc(network.Plugins, func(p netconf.Plugin) bool { return p.LinkKey() == facts.BridgeKey }) {
		err = errors.Join(h.netns.AddBridge(name), h.netns.SetMTU(name, h.mtu), h.netns.SetUp(name, true))
	} else {
		err = h.addLink(name)
	}
	if err != nil {
		return err
	}
	h.links = append(h.links, name)

	if !first.Subnet.IsValid() {
		return nil
	}
	return h.netns.AddAddr(name, netip.PrefixFrom(first.Subnet.Masked().Addr().Next(), first.Subnet.Bits()))
}
