// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package recordwatch

import (
	"cmp"
	"encoding/json"

	"github.com/weftnet/weft/internal/cni/record"
	"github.com/weftnet/weft/internal/cni/results"
)

// Base is the host link with which the kernel deletes a secondary interface: its master, or the other
// end of its veth. The zero value means that there is none, or that it is unknown.
type Base struct {
	Index  int    // 0 if the record does not identify the link
	Name   string // empty if the plugin chose the master
	Veth   bool
	Bridge string // the bridge that the veth must be a port of, if any
}

// baseOf needs the attachment's configuration, which trim drops.
func baseOf(a *record.Attachment) Base {
	if a.Default || a.Auxiliary || !a.Done || len(a.Conf.Plugins) == 0 {
		return Base{}
	}
	var conf struct {
		Master, Bridge  string
		LinkInContainer bool
	}
	first := a.Conf.Plugins[0]
	_ = json.Unmarshal(first.Conf, &conf) // other plugins may give these keys other types
	var link record.Link
	if a.Link != nil {
		link = *a.Link
	}
	switch first.Type {
	case "macvlan", "ipvlan", "vlan", "macvtap":
		if conf.LinkInContainer {
			return Base{}
		}
		return Base{Index: link.Lower, Name: conf.Master}
	case "bridge", "cnv-bridge":
		return Base{Index: link.Lower, Name: hostEnd(a), Veth: true, Bridge: cmp.Or(conf.Bridge, "cni0")}
	}
	if name := hostEnd(a); name != "" && (link.Kind == "veth" || first.Type == "ptp") {
		return Base{Index: link.Lower, Name: name, Veth: true}
	}
	return Base{}
}

// hostEnd returns the host interface that an attachment's result lists just before the pod's, or "".
func hostEnd(a *record.Attachment) (name string) {
	r, err := results.Parse(a.Result, a.Conf.CNIVersion)
	if err != nil {
		return ""
	}
	for _, i := range r.Current.Interfaces {
		if i.Sandbox != "" {
			return name
		}
		name = i.Name
	}
	return ""
}
