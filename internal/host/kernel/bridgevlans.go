// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package kernel

import (
	"fmt"

	"github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"

	"github.com/weftnet/weft/internal/facts"
)

// PortVLANs is what "bridge vlan show" lists for a bridge's port, or for the bridge itself. The kernel keeps
// the list even while the bridge does not filter VLANs.
type PortVLANs struct {
	Listed facts.VLANSet
	PVID   int // the VLAN of frames that arrive untagged, or 0
}

// VLANs returns the VLANs of all bridges and their ports, by index. It reads them again only after Update has
// seen a notification about a bridge or a port. Only the goroutine that calls Update may call it.
func (t *LinkTable) VLANs() (map[int]PortVLANs, error) {
	if t.vlans != nil {
		return t.vlans, nil
	}
	// RTM_GETVLAN could ask for one port, but needs Linux 5.6.
	answers, err := dump(func() ([][]byte, error) {
		request := nl.NewNetlinkRequest(unix.RTM_GETLINK, unix.NLM_F_DUMP)
		request.AddData(nl.NewIfInfomsg(unix.AF_BRIDGE))
		request.AddData(nl.NewRtAttr(unix.IFLA_EXT_MASK, nl.Uint32Attr(uint32(nl.RTEXT_FILTER_BRVLAN_COMPRESSED))))
		return request.Execute(unix.NETLINK_ROUTE, unix.RTM_NEWLINK)
	})
	if err != nil {
		return nil, fmt.Errorf("read the VLANs of the host's bridges: %w", err)
	}
	t.vlans = map[int]PortVLANs{}
	for _, a := range answers {
		// A NIC with an embedded switch adds a second answer for its link, usually without VLANs.
		index := int(nl.DeserializeIfInfomsg(a).Index)
		port := t.vlans[index]
		port.add(attribute(a[unix.SizeofIfInfomsg:], unix.IFLA_AF_SPEC))
		t.vlans[index] = port
	}
	return t.vlans, nil
}

// expireVLANs discards the VLANs if one of the notified links is a bridge or a port. The periodic listing keeps
// them, so that an idle node never reads the ports of all its pods.
func (t *LinkTable) expireVLANs(notified map[int]bool) {
	for index := range notified {
		if l := t.links[index]; index == 0 || (l != nil && (l.Kind == "bridge" || l.MasterIndex != 0)) {
			t.vlans = nil
		}
	}
}

// add decodes the content of IFLA_AF_SPEC, in which a range is an entry for each of its ends.
func (p *PortVLANs) add(spec []byte) {
	entries, _ := nl.ParseRouteAttr(spec) // the kernel wrote them
	first := 0
	for _, e := range entries {
		if e.Attr.Type != nl.IFLA_BRIDGE_VLAN_INFO || len(e.Value) < nl.SizeofBridgeVlanInfo {
			continue
		}
		info := nl.DeserializeBridgeVlanInfo(e.Value)
		id := int(info.Vid)
		if info.Flags&nl.BRIDGE_VLAN_INFO_RANGE_END == 0 {
			first = id
		}
		p.Listed.Add(facts.VLANRange{First: first, Last: id})
		if info.PortVID() {
			p.PVID = id
		}
	}
}
