// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package plan

import (
	"encoding/json"
	"strings"

	"github.com/weftnet/weft/internal/cni/cnierr"
	"github.com/weftnet/weft/internal/cni/netconf"
	"github.com/weftnet/weft/internal/cni/selection"
)

// Capabilities that Weft has a value for.
const (
	capDeviceID   = "deviceID"
	capDeviceInfo = "CNIDeviceInfoFile"
)

// finish gives every slot its arguments and its edits of the configuration.
func (p *planner) finish() {
	p.podArgs = p.commonArgs()
	common := p.argString(nil, nil)
	if len(common) > maxArgs {
		p.environment("CNI_ARGS", "is of %d bytes, at most %d fit into a plugin's environment", len(common), maxArgs)
	}
	for i := range p.slots {
		s := &p.slots[i]
		if !s.ok {
			continue
		}
		s.Args = common
		if e := s.request; e != nil && (e.MAC != "" || len(e.IPs) > 0) {
			s.Args = p.argString(e, &s.Conf)
			if len(s.Args) > maxArgs && len(common) <= maxArgs {
				key := ".ips"
				if len(e.IPs) == 0 {
					key = ".mac"
				}
				p.slotFault(s, key, "makes CNI_ARGS of %d bytes, at most %d fit into a plugin's environment", len(s.Args), maxArgs)
			}
			p.explainArgs(s)
		}
		p.runtimeConfig(s)
		if s.drawn || s.request != nil && s.request.CNIArgs != nil {
			p.edit(s)
		}
	}
}

// maxArgs is what the kernel takes as one variable of a new process (MAX_ARG_STRLEN, with the
// smallest pages), without "CNI_ARGS=" and the NUL. A plugin that cannot be started for it
// could not be started for its DEL either.
const maxArgs = 128<<10 - len("CNI_ARGS=") - 1

// runtimeConfig collects the capability arguments of a slot: what the kubelet gave, for
// the default network alone, and what is asked for this one, as far as one of its
// plugins declares the capability.
func (p *planner) runtimeConfig(s *slot) {
	p.explainKubelet(s)
	if s.Default {
		for name, value := range p.conf.RuntimeConfig {
			if s.Conf.Declares(name) {
				s.configure(name, value)
			}
		}
	}
	if s.request != nil {
		for _, r := range requests(s.request) {
			switch {
			case !r.asked:
			case s.Conf.Declares(r.capability):
				s.configure(r.capability, encode(r.value))
				p.explainRequest(s, r)
			default:
				p.undeclared(s, r)
			}
		}
	}
	if s.DeviceID != "" && s.Conf.Declares(capDeviceID) {
		s.configure(capDeviceID, netconf.String(s.DeviceID))
	}
	if s.Conf.Declares(capDeviceInfo) && s.RuntimeConfig[capDeviceInfo] == nil {
		s.configure(capDeviceInfo, netconf.String(p.deviceInfoPath(s)))
		p.explainDeviceInfo(s)
	}
}

func (s *slot) configure(capability string, value json.RawMessage) {
	if s.RuntimeConfig == nil {
		s.RuntimeConfig = map[string]json.RawMessage{}
	}
	s.RuntimeConfig[capability] = value
}

// request is something that an element may ask of the plugins of its network.
type request struct {
	asked      bool
	key        string // as users write it
	capability string
	value      any // points to it
}

func requests(e *selection.Element) [6]request {
	return [...]request{
		{len(e.PortMappings) > 0, "portMappings", "portMappings", &e.PortMappings},
		{e.Bandwidth != nil, "bandwidth", "bandwidth", e.Bandwidth},
		{len(e.IPs) > 0, "ips", "ips", &e.IPs},
		{e.MAC != "", "mac", "mac", &e.MAC},
		{e.InfinibandGUID != "", "infiniband-guid", "infinibandGUID", &e.InfinibandGUID},
		{e.DeviceID != "", "deviceID", capDeviceID, &e.DeviceID},
	}
}

// undeclared tells that no plugin takes a request. The specification makes that an
// error; many plugins read the legacy CNI_ARGS instead, so it is one only under strict.
func (p *planner) undeclared(s *slot, r request) {
	if r.capability == capDeviceID && s.drawn {
		return // every plugin finds the drawn device in its configuration
	}
	p.explainUndeclared(s, r)
	const text = "is asked for, and no plugin of %s declares the capability %s"
	if p.conf.Strict {
		p.slotFault(s, "."+r.key, text, s.Network, r.capability)
	} else {
		p.warn(s.from+"."+r.key, text, s.Network, r.capability)
	}
}

// maxFileName is what every file system takes.
const maxFileName = 255

// deviceInfoPath is where the plugins of a slot may write their device-info, whether or
// not the slot has a device: some plugins make one themselves.
func (p *planner) deviceInfoPath(s *slot) string {
	file := strings.ReplaceAll(s.Network, "/", "-") + "-" + p.in.Sandbox.ContainerID + "_" + s.IfName
	if len(file) > maxFileName {
		p.slotFault(s, "", "would need a device-info file with a name of %d bytes, at most %d are allowed", len(file), maxFileName)
	}
	return strings.TrimSuffix(p.conf.DeviceInfoDir, "/") + "/cni/" + file
}

// edit puts the drawn device and the cni-args into every plugin of the chain.
func (p *planner) edit(s *slot) {
	e := &p.editor
	e.edits.Clear()
	if s.drawn {
		id := netconf.String(s.DeviceID)
		e.edits.Set("deviceID", id)
		e.edits.Set("pciBusID", id)
	}
	var cniArgs json.RawMessage
	if s.request != nil && s.request.CNIArgs != nil {
		cniArgs = s.request.CNIArgs
		args, _ := e.merge(nil, cniArgs) // an object, as it was read
		e.edits.Set("args", args)
	}
	for i := range s.Conf.Plugins {
		plugin := &s.Conf.Plugins[i]
		if err := e.conf.Reset(plugin.Conf); err != nil { // it was one when it was read
			p.faults = append(p.faults, cnierr.New(cnierr.Internal, p.object, s.from, "edit plugin %d: %w", i, err))
			return
		}
		own, _ := e.conf.Get("args")
		e.conf.Merge(&e.edits)
		if cniArgs != nil && !absent(own) {
			args, err := e.merge(own, cniArgs)
			if err != nil {
				p.slotFault(s, ".cni-args", "cannot be merged into plugins[%d].args of %s: %w", i, s.Network, err)
				continue
			}
			e.conf.Set("args", args)
		}
		plugin.Conf = e.conf.Bytes()
	}
	p.explainEdit(s)
}

// editor is memory for edits that is used again.
type editor struct {
	conf, edits     netconf.Object // a plugin's, and what is set in each
	args, cni, from netconf.Object
}

// merge gives the value of "args" with every one of the cni-args set in its key cni; its other
// keys and theirs stay. nil is an object without keys.
func (e *editor) merge(args, cniArgs json.RawMessage) (json.RawMessage, error) {
	e.args.Clear()
	e.cni.Clear()
	if args != nil {
		if err := e.args.Reset(args); err != nil {
			return nil, err
		}
		if cni, _ := e.args.Get("cni"); !absent(cni) {
			if err := e.cni.Reset(cni); err != nil {
				return nil, err
			}
		}
	}
	if err := e.from.Reset(cniArgs); err != nil {
		return nil, err
	}
	e.cni.Merge(&e.from)
	e.args.Set("cni", e.cni.Bytes())
	return e.args.Bytes(), nil
}

func absent(raw json.RawMessage) bool { return raw == nil || netconf.IsNull(raw) }

// encode is JSON of a value that always has one (strings, numbers and lists of them).
func encode(v any) json.RawMessage {
	switch v := v.(type) {
	case *string:
		return netconf.String(*v)
	case *[]string:
		return netconf.StringList(*v)
	}
	b, err := json.Marshal(v)
	if err != nil {
		return json.RawMessage("null")
	}
	return b
}
