// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package plan

import (
	"encoding/json"
	"errors"
	"slices"

	"github.com/weftnet/weft/internal/cni/cnierr"
	"github.com/weftnet/weft/internal/cni/hostlink"
	"github.com/weftnet/weft/internal/cni/netconf"
)

// NeedLinks asks for the node's links, as a JSON list of hostlink.Link. A File that is Found but has no
// Data means that the node is unknown, as in lint.
const NeedLinks Need = "links/"

const hostLinkField = "annotation " + hostlink.Annotation

// chooseLinks writes the link that a NAD's host-link annotation selects into its configuration. The
// record thus keeps the name for DEL.
func (p *planner) chooseLinks() {
	for i := range p.drafts {
		d := &p.drafts[i]
		nad := p.in.NADs[d.nad]
		if nad.HostLink == "" || !d.ok || p.exists(d) {
			continue
		}
		if code, err := p.chooseLink(d, nad); err != nil {
			p.errs = append(p.errs, cnierr.New(code, "NetworkAttachmentDefinition "+d.Network, hostLinkField, "%w", err))
		}
	}
}

func (p *planner) chooseLink(d *draft, nad NAD) (cnierr.Code, error) {
	choice, err := hostlink.Parse(nad.HostLink)
	if err != nil {
		return cnierr.Config, err
	}
	at := slices.IndexFunc(d.Conf.Plugins, func(plugin netconf.Plugin) bool { return plugin.LinkKey() != "" })
	file, supplied := p.file(NeedLinks)
	if !supplied {
		return 0, nil
	}

	nodeUnknown := file.Found && file.Data == nil
	pluginsUnknown := nodeUnknown && nad.Config == "" // they are in a file on the node
	if at < 0 && !pluginsUnknown {
		return cnierr.Config, errors.New("no plugin of the network takes a master or a bridge; remove the annotation")
	}
	if nodeUnknown {
		return 0, nil
	}

	var links []hostlink.Link
	if err := json.Unmarshal(file.Data, &links); err != nil {
		return cnierr.TryLater, errors.New("cannot list the node's links" + likelyCause(file))
	}
	name, err := choice.Resolve(links)
	if err != nil {
		return cnierr.Config, err
	}

	plugin := &d.Conf.Plugins[at]
	key := plugin.LinkKey()
	conf, _ := netconf.ParseObject(plugin.Conf) // LinkKey has parsed it
	setKey(conf, key, netconf.String(name))
	plugin.Conf = conf.Bytes()

	if p.in.Explain {
		p.decide(d.from, Decision{
			Subject: SubjectHostLink,
			Value:   name,
			Object:  "NetworkAttachmentDefinition " + d.Network,
			Field:   hostLinkField,
			Reason:  "the matching link replaces " + key,
		})
	}
	return 0, nil
}
