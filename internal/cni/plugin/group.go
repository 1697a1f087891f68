// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package plugin

import (
	"slices"

	"github.com/weftnet/weft/internal/cni/netconf"
	"github.com/weftnet/weft/internal/cni/record"
	"github.com/weftnet/weft/internal/facts"
	"github.com/weftnet/weft/internal/host/kernel"
)

// removeLinks deletes the links that no plugin's DEL needs, all at once. Each plugin would otherwise wait
// for the kernel in turn. It records nothing, because the plugins still run and remove whatever is left.
func (t *transaction) removeLinks(s *record.Sandbox) {
	var ids []kernel.LinkID
	for i := range s.Attachments {
		a := &s.Attachments[i]
		if !a.Pending() {
			continue
		}
		if a.Auxiliary || slices.ContainsFunc(a.Conf.Plugins, func(plugin netconf.Plugin) bool { return plugin.Settings().LinkInContainer }) {
			return // these plugins may use another network's link
		}
		if removableEarly(a) {
			ids = append(ids, kernel.LinkID(*a.Link))
		}
	}
	// A single link gains nothing from a shared request, and the link indexes of an earlier boot identify nothing.
	if len(ids) < 2 || s.Boot != t.boot {
		return
	}
	ns, err := kernel.OpenNetns(recordedNetns(s))
	if err != nil {
		return // the links went with the namespace
	}
	defer ns.Close()
	if err := ns.RemoveTogether(ids); err != nil {
		t.log.warn("deleting the links one by one: " + err.Error())
	}
}

// removableEarly reports whether an attachment's DEL would only release addresses and delete its link.
func removableEarly(a *record.Attachment) bool {
	if a.Default || a.Link == nil || len(a.Conf.Plugins) != 1 {
		return false
	}
	plugin := a.Conf.Plugins[0]
	onlyDeletesLink := plugin.Traits().OnlyLink && a.Link.Kind == plugin.Traits().Creates
	ipamNeedsLink := plugin.IPAM != "" && !facts.IPAM(plugin.IPAM).Configured
	return onlyDeletesLink && !ipamNeedsLink
}
