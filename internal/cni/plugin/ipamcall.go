// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package plugin

import (
	"os"
	"path/filepath"

	"github.com/weftnet/weft/internal/cni/netconf"
	"github.com/weftnet/weft/internal/cni/plan"
	"github.com/weftnet/weft/internal/cni/plugin/alias"
	"github.com/weftnet/weft/internal/host/statedir"
	"github.com/weftnet/weft/internal/ipam"
)

// withAddresses returns the configuration for the attachment's ADD. leased is nil if it has no ranges.
func withAddresses(a plan.Attachment, leased *ipam.Result) (netconf.Network, error) {
	if a.IPAM == nil {
		return a.Conf, nil
	}
	conf := alias.Conf{
		Type:      ipam.Type,
		Result:    alias.NewResult(addressesOf(&a, leased), a.IPAM),
		Probe:     wantsProbe(&a, leased),
		Picked:    pickedOf(&a, leased),
		Contested: contestedOf(leased),
		Discard:   a.Silent(),
	}
	return conf.In(a.Conf, a.IPAMPlugin)
}

// takenOver reports whether the plugin names whereabouts, but the agent has replaced whereabouts.
func (h *handler) takenOver(plugin netconf.Plugin) bool {
	if plugin.IPAM != ipam.TypeWhereabouts {
		return false
	}
	_, err := os.Stat(filepath.Join(h.conf.StateDir, statedir.TakenOver))
	return err == nil
}

// withoutWhereabouts returns the configuration for commands other than ADD. After a takeover,
// whereabouts may be uninstalled, and the agent releases the addresses of older pods.
func (h *handler) withoutWhereabouts(n netconf.Network) netconf.Network {
	for i, plugin := range n.Plugins {
		if h.takenOver(plugin) {
			n, _ = alias.Conf{Type: ipam.Type}.In(n, i) // running the plugin reports an invalid configuration
		}
	}
	return n
}
