// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package netconf

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/weftnet/weft/internal/cni/cnierr"
	"github.com/weftnet/weft/internal/facts"
)

// MaxBytes is the size limit for one configuration.
const MaxBytes = 2 << 20

// MaxPlugins limits the length of a conflist. A chain too long to finish within the DEL timeout could
// never be deleted.
const MaxPlugins = 64

// ErrNoPlugins is wrapped by the error for a configuration without "type" or "plugins". The returned
// Network is otherwise complete, and ParseFile can add plugins from its subdirectory.
var ErrNoPlugins = errors.New("neither type nor plugins")

// ParseNetwork decodes a single-plugin configuration or a conflist. object names its source in errors,
// which have code 7. Name and CNIVersion are empty if absent. The Network may retain b.
//
// As in Multus, a top-level "type" overrides "plugins".
func ParseNetwork(b []byte, object string) (Network, error) {
	p := parser{object: object}
	n := p.network(b)
	return n, errors.Join(p.errs...)
}

// ParseFile decodes a configuration file. chained holds the plugins from its subdirectory, which are
// appended to a conflist unless it sets loadOnlyInlinedPlugins.
//
// As in container runtimes, "plugins" overrides a top-level "type".
func ParseFile(b []byte, chained [][]byte, object string) (Network, error) {
	p := parser{object: object, preferList: true}
	n := p.network(b)
	err := errors.Join(p.errs...)
	if !p.list || n.LoadOnlyInlinedPlugins || len(chained) == 0 || (err != nil && !errors.Is(err, ErrNoPlugins)) {
		return n, err
	}
	more, err := ParseChained(chained, object)
	n.Plugins = append(n.Plugins, more...)
	return n, err
}

// ParseChained decodes plugins that are stored one per file.
func ParseChained(chained [][]byte, object string) ([]Plugin, error) {
	p := parser{object: object}
	plugins := make([]Plugin, 0, len(chained))
	for i, b := range chained {
		at := fmt.Sprintf("chained plugins[%d]", i)
		if o := p.parseObject(b, at); o != nil {
			plugins = append(plugins, p.plugin(o, at))
		}
	}
	return plugins, errors.Join(p.errs...)
}

// parser collects the errors of one configuration.
type parser struct {
	object     string
	preferList bool // "plugins" overrides "type"
	list       bool // the input was a conflist
	errs       []error
}

// MaxFaults limits the errors reported for one configuration, to bound memory use.
const MaxFaults = 50

func (p *parser) errorf(field, format string, args ...any) {
	switch {
	case len(p.errs) > MaxFaults:
		return
	case len(p.errs) == MaxFaults:
		field = ""
		format = "too many errors; the rest are omitted"
		args = nil
	}
	p.errs = append(p.errs, cnierr.New(cnierr.Config, p.object, field, format, args...))
}

// parseObject parses a top-level object. It returns nil after recording an error.
func (p *parser) parseObject(b []byte, field string) *Object {
	if len(b) > MaxBytes {
		p.errorf(field, "is larger than %d bytes", MaxBytes)
		return nil
	}
	o, err := ParseObject(b)
	if err != nil {
		p.errorf(field, "%w", err)
	}
	return o
}

func (p *parser) network(b []byte) Network {
	var n Network
	o := p.parseObject(b, "")
	if o == nil {
		return n
	}

	name, _ := o.Get("name") // Multus overrides other spellings with the NAD's name
	n.Name = p.text(name, "name")
	if n.Name != "" {
		if err := NetworkName(n.Name); err != nil {
			p.errorf("name", "%s %w", cnierr.Quote(n.Name), err)
		}
	}

	plugins, list := o.Get("plugins")
	list = list && !IsNull(plugins)
	pluginType, typed := o.getFold("type")
	typeWins := !p.preferList && !IsNull(pluginType) && string(pluginType) != `""`
	single := typed && (!list || typeWins)
	n.CNIVersion = p.version(o, single)
	if single {
		n.PluginsIgnored = list
		n.Plugins = []Plugin{p.plugin(o, "")}
		return n
	}

	p.list = true
	n.DisableCheck = p.flag(o, "disableCheck")
	n.DisableGC = p.flag(o, "disableGC")
	n.LoadOnlyInlinedPlugins = p.flag(o, "loadOnlyInlinedPlugins")
	if !list {
		p.errorf("", "has %w", ErrNoPlugins)
		return n
	}
	n.Plugins = p.plugins(plugins)
	return n
}

func (p *parser) plugins(raw json.RawMessage) []Plugin {
	// Count first, without allocating: a NAD can hold a million elements.
	var count []struct{}
	_ = json.Unmarshal(raw, &count) // type errors are reported below
	if len(count) > MaxPlugins {
		p.errorf("plugins", "has %d plugins, at most %d are allowed", len(count), MaxPlugins)
		return nil
	}
	elements, err := Elements(raw)
	if err != nil {
		p.errorf("plugins", "%w", err)
	} else if len(elements) == 0 {
		p.errorf("plugins", "is empty, expected at least one plugin")
	}
	var all []Plugin
	for i, e := range elements {
		at := fmt.Sprintf("plugins[%d]", i)
		if o := p.parseObject(e, at); o != nil {
			all = append(all, p.plugin(o, at))
		}
	}
	return all
}

// plugin decodes the keys needed to run a plugin. at is its path in the configuration.
func (p *parser) plugin(o *Object, at string) Plugin {
	plugin := Plugin{Conf: o.Bytes()}
	raw, ok := o.getFold("type")
	if !ok {
		p.errorf(join(at, "type"), "is missing, expected the name of a plugin binary")
	} else if name, err := Decode[string](raw, "a string"); err != nil || IsNull(raw) {
		p.errorf(join(at, "type"), "is %s, expected a string", Kind(raw))
	} else if err := PluginType(name); err != nil {
		p.errorf(join(at, "type"), "%s %w", cnierr.Quote(name), err)
	} else if facts.IsMetaPlugin(name) {
		p.errorf(join(at, "type"), "%s would call Weft recursively", cnierr.Quote(name))
	} else {
		plugin.Type = name
	}
	if raw, ok := o.getFold("capabilities"); ok {
		caps, err := decodeCapabilities(raw)
		if err != nil {
			p.errorf(join(at, "capabilities"), "%w", err)
		}
		plugin.Capabilities = caps
	}
	plugin.IPAM = p.ipam(o, at)
	return plugin
}

// ipam returns ipam.type, which names a binary. Everything else in "ipam" is left to the plugin.
func (p *parser) ipam(o *Object, at string) string {
	raw, _ := o.getFold("ipam")
	ipam, err := ParseObject(raw)
	if err != nil {
		return ""
	}
	raw, _ = ipam.getFold("type")
	name, err := Decode[string](raw, "a string")
	if err != nil || name == "" {
		return ""
	}
	if err := PluginType(name); err != nil {
		p.errorf(join(at, "ipam.type"), "%s %w", cnierr.Quote(name), err)
	}
	return name
}

func (p *parser) text(raw json.RawMessage, key string) string {
	if raw == nil {
		return ""
	}
	s, err := Decode[string](raw, "a string")
	if err != nil {
		p.errorf(key, "%w", err)
	}
	return s
}

// flag decodes a boolean. Like libcni, it also accepts the strings "true" and "false".
func (p *parser) flag(o *Object, key string) bool {
	raw, ok := o.Get(key)
	if !ok || IsNull(raw) {
		return false
	}
	word := strings.ToLower(string(raw))
	switch strings.Trim(word, `"`) {
	case "true":
		return true
	case "false":
		return false
	}
	p.errorf(key, "is %s, expected true or false", describe(raw))
	return false
}

// version returns the newest supported version in cniVersion and cniVersions. Only conflists
// negotiate: a single plugin keeps its cniVersion.
func (p *parser) version(o *Object, single bool) string {
	raw, _ := o.getFold("cniVersion")
	v := p.text(raw, "cniVersion")
	if v != "" && !KnownVersion(v) {
		p.errorf("cniVersion", "%s is not one of %s", cnierr.Quote(v), strings.Join(Versions(), ", "))
	}
	raw, ok := o.Get("cniVersions")
	if !ok || IsNull(raw) || (single && v != "") {
		return v
	}
	offered, err := Decode[[]string](raw, "an array of strings")
	if err != nil {
		p.errorf("cniVersions", "%w", err)
	}
	offered = append(offered, v)
	for _, known := range slices.Backward(Versions()) {
		if slices.Contains(offered, known) {
			return known
		}
	}
	if v == "" && len(offered) > 1 {
		p.errorf("cniVersions", "must include one of %s", strings.Join(Versions(), ", "))
	}
	return v
}

// Versions returns the supported CNI versions, oldest first.
func Versions() []string {
	return []string{"0.1.0", "0.2.0", "0.3.0", "0.3.1", "0.4.0", "1.0.0", "1.1.0"}
}

// KnownVersion reports whether v is one of Versions.
func KnownVersion(v string) bool { return slices.Contains(Versions(), v) }

// Declares reports whether any plugin of the network declares the capability.
func (n *Network) Declares(capability string) bool {
	for _, p := range n.Plugins {
		if p.Capabilities[capability] {
			return true
		}
	}
	return false
}
