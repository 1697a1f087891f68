// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package plan

import (
	"encoding/json"
	"slices"
	"strings"

	"github.com/weftnet/weft/internal/cni/cnierr"
	"github.com/weftnet/weft/internal/cni/hostlink"
	"github.com/weftnet/weft/internal/cni/netconf"
)

// NeedLinks asks for the node's links, as a JSON list of hostlink.Link. A File that is Found but has no
// Data means that the node is unknown, as in lint.
const NeedLinks Need = "links/"

// chooseLinks writes the link that a NAD's host-link annotation selects into its configuration. The
// record thus keeps the name for DEL.
func (p *planner) chooseLinks() {
	for i := range p.slots {
		s := &p.slots[i]
		annotation := p.in.NADs[s.nad].HostLink
		if annotation == "" || !s.ok || s.attached != nil || s.Default && len(p.in.Attached) > 0 {
			continue
		}
		object, field := "NetworkAttachmentDefinition "+s.Network, "annotation "+hostlink.Annotation
		fail := func(code cnierr.Code, format string, args ...any) {
			p.errs = append(p.errs, cnierr.New(code, object, field, format, args...))
		}
		choice, err := hostlink.Parse(annotation)
		if err != nil {
			fail(cnierr.Config, "%w", err)
			continue
		}
		at := slices.IndexFunc(s.Conf.Plugins, func(plugin netconf.Plugin) bool { return LinkKey(plugin) != "" })
		file, known := p.file(NeedLinks)
		var links []hostlink.Link
		switch {
		case !known, file.Found && file.Data == nil && (at >= 0 || p.in.NADs[s.nad].Config == ""):
			continue
		case at < 0:
			fail(cnierr.Config, "no plugin of the network takes a master or a bridge; remove the annotation")
			continue
		case !file.Found || json.Unmarshal(file.Data, &links) != nil:
			fail(cnierr.TryLater, "cannot list the node's links%s", likelyCause(file))
			continue
		}
		name, err := choice.Resolve(links)
		if err != nil {
			fail(cnierr.Config, "%w", err)
			continue
		}
		plugin := &s.Conf.Plugins[at]
		key := LinkKey(*plugin)
		conf, _ := netconf.ParseObject(plugin.Conf) // LinkKey has parsed it
		for _, spelling := range conf.Keys() {
			if spelling != key && strings.EqualFold(spelling, key) { // plugins ignore case
				conf.Delete(spelling)
			}
		}
		conf.Set(key, netconf.String(name))
		plugin.Conf = conf.Bytes()
		if p.in.Explain {
			p.decide(s.from, Decision{Subject: SubjectHostLink, Value: name, Object: object, Field: field, Reason: "the matching link replaces " + key})
		}
	}
}

// LinkKey returns the key in which a plugin takes a link of the host: master, bridge or "".
func LinkKey(plugin netconf.Plugin) string {
	var conf struct {
		Master, Bridge  *string
		LinkInContainer bool
	}
	switch err := json.Unmarshal(plugin.Conf, &conf); {
	case err != nil, conf.LinkInContainer:
		return ""
	case plugin.Type == "macvlan", plugin.Type == "ipvlan", plugin.Type == "vlan", conf.Master != nil:
		return "master"
	case plugin.Type == "bridge", plugin.Type == "cnv-bridge", conf.Bridge != nil:
		return "bridge"
	}
	return ""
}
