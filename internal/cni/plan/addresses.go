// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package plan

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/weftnet/weft/internal/cause"
	"github.com/weftnet/weft/internal/cni/cnierr"
	"github.com/weftnet/weft/internal/cni/netconf"
	"github.com/weftnet/weft/internal/cni/selection"
	"github.com/weftnet/weft/internal/ipam"
	"github.com/weftnet/weft/internal/rule"
)

var (
	errNoAgent      = cause.IPAMDisabled.Mark(errors.New("weft-ipam requires weft-agent, and this node is not using one; install the agent with ipam.enabled, or use another IPAM plugin"))
	errIPAMDisabled = cause.IPAMDisabled.Mark(errors.New("weft-ipam is disabled on this node; set ipam.enabled in the Helm values or the agent's configuration"))
)

// IPAMMode says which values of ipam.type the planner's process allocates addresses for.
type IPAMMode int

// IPAM modes. The first two reject weft-ipam.
const (
	IPAMNoAgent  IPAMMode = iota // the planner is not the agent
	IPAMDisabled                 // the agent runs without ipam.enabled
	IPAMEnabled                  // weft-ipam
	IPAMTakeOver                 // weft-ipam and whereabouts
)

// addressing is the IPAM configuration of a network whose addresses Weft allocates.
type addressing struct {
	conf   *ipam.Config
	plugin int
	// object and prefix locate the plugin, as in errors.
	object, prefix string
}

// resolveIPAM validates the ranges of a network. prefix is the network's path in object.
func (p *planner) resolveIPAM(r *resolved, object, prefix string) {
	if p.in.Pod == nil {
		return // STATUS, GC and DEL need no address
	}
	seen := false
	for i, plugin := range r.network.Plugins {
		takenOver := plugin.IPAM == ipam.TypeWhereabouts && p.in.IPAM == IPAMTakeOver
		if plugin.IPAM != ipam.Type && !takenOver {
			continue
		}
		a := &addressing{plugin: i, object: object, prefix: prefix}
		if len(r.network.Plugins) > 1 {
			a.prefix += fmt.Sprintf("plugins[%d].", i)
		}
		switch {
		case p.in.IPAM == IPAMNoAgent:
			p.ipamErrorf(a, "ipam.type", "%w", errNoAgent)
		case p.in.IPAM == IPAMDisabled:
			p.ipamErrorf(a, "ipam.type", "%w", errIPAMDisabled)
		case seen:
			p.ipamErrorf(a, "ipam", "Weft allocates addresses for only one plugin of a network; use ipRanges for several addresses")
		default:
			a.conf = p.parseIPAM(a, plugin)
			if a.conf != nil {
				r.addressing = a
			}
		}
		seen = true
	}
}

func (p *planner) ipamErrorf(a *addressing, field, format string, args ...any) {
	err := cnierr.New(cnierr.Config, a.object, a.prefix+field, format, args...)
	err.Rule = rule.InvalidIPAM
	p.errs = append(p.errs, err)
}

// parseIPAM returns nil after recording an error or requesting the flat file.
func (p *planner) parseIPAM(a *addressing, plugin netconf.Plugin) *ipam.Config {
	flat, ok := p.flatFile(a, plugin)
	if !ok {
		return nil
	}
	conf, err := ipam.Parse(plugin.Conf, flat)
	if err != nil {
		for _, problem := range ipam.Problems(err) {
			p.ipamErrorf(a, problem.Field, "%s", problem.Text)
		}
		return nil
	}
	for _, w := range conf.Warnings {
		p.warnings = append(p.warnings, cnierr.Warning{Object: a.object, Field: a.prefix + w.Field, Text: w.Text})
	}
	return conf
}

// flatFile returns the host's defaults for the ipam object. Only whereabouts has default paths, so
// that a weft-ipam network means the same on every node unless it names a file.
func (p *planner) flatFile(a *addressing, plugin netconf.Plugin) (data []byte, ok bool) {
	const field = "ipam.configuration_path"
	path := ipam.FlatPath(plugin.Conf)
	if path == "" && plugin.IPAM == ipam.Type {
		return nil, true
	}
	file, ok := p.file(Need(plugin.IPAM + "/" + path))
	if !ok || file.Found {
		return file.Data, ok
	}
	switch {
	case len(file.Warnings) > 0: // the file might exclude addresses
		p.ipamErrorf(a, field, "cannot read the IPAM defaults%s", likelyCause(file))
		return nil, false
	case plugin.IPAM == ipam.Type:
		p.ipamErrorf(a, field, "%s does not exist on this node; create it or remove the key", cnierr.Quote(path))
		return nil, false
	case path != "":
		p.warnings = append(p.warnings, cnierr.Warning{
			Object: a.object,
			Field:  a.prefix + field,
			Text:   cnierr.Quote(path) + " does not exist, so no defaults apply",
		})
	}
	return file.Data, true
}

// requestAddresses gives every draft with addressing its request.
func (p *planner) requestAddresses() {
	var routers []ipam.Router // of all drafts: no interface may have the address of the pod's gateway
	for i := range p.drafts {
		for _, gateway := range p.drafts[i].Gateways {
			routers = append(routers, ipam.Router{Field: "the pod's default-route", Addr: gateway})
		}
	}

	size := 0
	for i := range p.drafts {
		d := &p.drafts[i]
		if d.addressing == nil {
			continue
		}
		conf := p.forNode(d)
		if conf == nil {
			continue
		}

		request, field, err := p.addressRequest(d, conf, routers)
		if err != nil {
			p.draftErrorf(d, field, "network %s: %w", d.Network, err)
			continue
		}
		request.Network = d.Network
		request.CNIName = d.Conf.Name
		request.Interface = d.IfName
		request.Claim = p.claim(i)
		request.VM = p.forVM(d)
		if request.VM && p.repeatsClaim(request.Claim) {
			request.Claim = ""
			request.Sticky = true
		}

		d.IPAM = &request
		d.IPAMPlugin = d.addressing.plugin
		p.clearIPAM(d)
		p.explainAddresses(d, conf)

		size += confBytes(&d.Attachment)
		if size > MaxConfs {
			return // checkSize reports it
		}
	}
}

// forNode returns a draft's IPAM configuration for the pod's node, or nil after recording an error.
func (p *planner) forNode(d *draft) *ipam.Config {
	conf := d.addressing.conf
	switch {
	case len(conf.Selectors()) == 0:
		return conf
	case p.exists(d): // it keeps its addresses, so a changed label must not block the pod's other networks
		return conf.ForAnyNode()
	case p.in.NodeLabels == nil:
		p.out.WantsNodeLabels = true
		return conf.ForAnyNode()
	}
	own, err := conf.ForNode(p.in.NodeLabels)
	for _, problem := range ipam.Problems(err) {
		p.ipamErrorf(d.addressing, problem.Field, "%s", problem.Text)
	}
	return own
}

// addressRequest returns the request for a draft's addresses. With an error, field is the pod's field to name.
func (p *planner) addressRequest(d *draft, conf *ipam.Config, routers []ipam.Router) (request ipam.Request, field string, err error) {
	fromArgs, err := argsIPs(d)
	argsHaveIPs := len(fromArgs) > 0 || err != nil
	ips := p.argList("IP")
	switch {
	case d.request != nil && len(d.request.IPs) > 0:
		ips, field = d.request.IPs, ".ips"
	case d.hasCNIArgs() && argsHaveIPs:
		field = ".cni-args"
	}
	if err != nil {
		return ipam.Request{}, field, err
	}
	request, err = conf.Request(slices.Concat(ips, fromArgs), p.argList("GATEWAY"), routers...)
	return request, field, err
}

// argsIPs returns the addresses that host-local would take from args.cni.ips: those in the pod's cni-args,
// or else those in the NAD. whereabouts ignores the key.
func argsIPs(d *draft) ([]string, error) {
	plugin := d.Conf.Plugins[d.addressing.plugin]
	if plugin.IPAM != ipam.Type {
		return nil, nil
	}
	var conf struct {
		Args struct{ CNI struct{ IPs json.RawMessage } }
	}
	_ = json.Unmarshal(plugin.Conf, &conf) // args of another shape are the plugin's own
	if d.request != nil {
		_ = json.Unmarshal(d.request.CNIArgs, &conf.Args.CNI) // fails only if there are none
	}
	var ips []string
	if raw := conf.Args.CNI.IPs; raw != nil && json.Unmarshal(raw, &ips) != nil {
		return nil, errors.New("args.cni.ips must be a list of IP addresses")
	}
	return ips, nil
}

func (p *planner) argList(name string) []string {
	value, _ := p.arg(name)
	return strings.FieldsFunc(value, func(c rune) bool { return c == ',' })
}

// claim returns the IPAMClaim of draft i, or "". The network must allow claims, because they keep
// addresses after the pod is gone.
func (p *planner) claim(i int) string {
	const key = ".ipam-claim-reference"
	d := &p.drafts[i]
	if d.request == nil || d.request.IPAMClaimReference == "" {
		return ""
	}
	name := d.request.IPAMClaimReference
	nad := p.in.NADs[ref(d.request)]
	if !allowsClaims([]byte(nad.Config)) && !allowsClaims(d.Conf.Plugins[d.addressing.plugin].Conf) {
		const text = "has no effect, because network %s does not set allowPersistentIPs"
		if p.conf.Strict {
			p.draftErrorf(d, key, text, d.Network)
		} else {
			p.warn(d.from+key, text, d.Network)
		}
		return ""
	}
	if err := selection.ObjectName(name); err != nil {
		p.draftErrorf(d, key, "%s %w", cnierr.Quote(name), err)
	}
	if j := slices.IndexFunc(p.drafts[:i], func(o draft) bool { return o.IPAM != nil && o.IPAM.Claim == name }); j >= 0 {
		p.draftErrorf(d, key, "IPAMClaim %s is already used by %s; give each interface its own", cnierr.Quote(name), p.drafts[j].from)
	}
	return name
}

func allowsClaims(conf []byte) bool {
	var keys struct{ AllowPersistentIPs bool }
	return json.Unmarshal(conf, &keys) == nil && keys.AllowPersistentIPs
}

// clearIPAM reduces the plugin's ipam object to its type; weft-cni adds the addresses. A weft-cni
// that does not know Attachment.IPAM then fails instead of running whereabouts beside Weft.
func (p *planner) clearIPAM(d *draft) {
	plugin := &d.Conf.Plugins[d.IPAMPlugin]
	conf, err := netconf.ParseObject(plugin.Conf)
	if err != nil {
		p.errs = append(p.errs, cnierr.New(cnierr.Internal, p.object, d.from, "edit plugin %d: %w", d.IPAMPlugin, err))
		return
	}
	setKey(conf, "ipam", json.RawMessage(`{"type":"`+ipam.Type+`"}`))
	plugin.Conf = conf.Bytes()
	plugin.IPAM = ipam.Type
}

func (p *planner) explainAddresses(d *draft, conf *ipam.Config) {
	if !p.in.Explain {
		return
	}
	lease := "leased by Weft"
	if d.IPAM.Space != "" {
		lease += " in address space " + cnierr.Quote(d.IPAM.Space)
	}
	switch {
	case d.IPAM.Claim != "":
		lease += " and kept by IPAMClaim " + d.IPAM.Claim
	case d.IPAM.Sticky && d.IPAM.VM:
		lease += " and kept for the VirtualMachine"
	case d.IPAM.Sticky:
		lease += " and kept for a StatefulSet's next pod"
	}
	for i, from := range d.IPAM.Ranges {
		dec := Decision{Subject: SubjectAddress, Value: from.Requested.String(), Reason: "requested by the pod; " + lease, Object: p.requester(d), Field: d.from}
		if !from.Requested.IsValid() {
			dec.Value = "one of " + cnierr.Bound(ipam.Set(from.Usable).String(), 256)
			dec.Reason = lease
			dec.Object = d.addressing.object
			dec.Field = d.addressing.prefix + conf.Fields[i]
		}
		p.decide(d.from, dec)
	}
	for _, static := range d.IPAM.Static {
		p.decide(d.from, Decision{Subject: SubjectAddress, Value: static.Address.String(), Reason: "set in ipam.addresses; Weft does not check it for duplicates"})
	}
}
