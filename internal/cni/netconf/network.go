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
func ParseNetwork(b []byte, object string) (Network, error) {
	p := parser{object: object}
	n := p.network(b)
	return n, errors.Join(p.errs...)
}

// ParseFile decodes a configuration file. chained holds the plugins from its subdirectory, which are
// appended to a conflist unless it sets loadOnlyInlinedPlugins.
func ParseFile(b []byte, chained [][]byte, object string) (Network, error) {
	p := parser{object: object}
	n := p.network(b)
	err := errors.Join(p.errs...)
	if !p.list || n.LoadOnlyInlinedPlugins || len(chained) == 0 || err != nil && !errors.Is(err, ErrNoPlugins) {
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
	object string
	list   bool // the input was a conflist
	errs   []error
}

// MaxFaults limits the errors reported for one configuration, to bound memory use.
const MaxFaults = 50

func (p *parser) errorf(field, format string, args ...any) {
	switch {
	case len(p.errs) > MaxFaults:
		return
	case len(p.errs) == MaxFaults:
		field, format, args = "", "too many errors; the rest are omitted", nil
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
	n.Name = p.text(o, "name")
	if n.Name != "" {
		if err := NetworkName(n.Name); err != nil {
			p.errorf("name", "%s %w", cnierr.Quote(n.Name), err)
		}
	}
	n.CNIVersion = p.version(o)
	plugins, list := o.Get("plugins")
	if _, typed := o.Get("type"); (!list || IsNull(plugins)) && typed {
		n.Plugins = []Plugin{p.plugin(o, "")}
		return n
	}
	p.list = true
	n.DisableCheck = p.flag(o, "disableCheck")
	n.DisableGC = p.flag(o, "disableGC")
	n.LoadOnlyInlinedPlugins = p.flag(o, "loadOnlyInlinedPlugins")
	if !list || IsNull(plugins) {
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
	raw, ok := o.Get("type")
	if !ok {
		p.errorf(join(at, "type"), "is missing, expected the name of a plugin binary")
	} else if name, err := Decode[string](raw, "a string"); err != nil || IsNull(raw) {
		p.errorf(join(at, "type"), "is %s, expected a string", Kind(raw))
	} else if err := PluginType(name); err != nil {
		p.errorf(join(at, "type"), "%s %w", cnierr.Quote(name), err)
	} else if name == "weft-cni" || name == "multus" || name == "multus-shim" {
		p.errorf(join(at, "type"), "%s would call Weft recursively", cnierr.Quote(name))
	} else {
		plugin.Type = name
	}
	if raw, ok := o.Get("capabilities"); ok {
		caps, err := decodeCapabilities(raw)
		if err != nil {
			p.errorf(join(at, "capabilities"), "%w", err)
		}
		plugin.Capabilities = caps
	}
	plugin.IPAM = p.ipam(o, at)
	p.args(o, at)
	return plugin
}

// ipam returns ipam.type, which names a binary. Everything else in "ipam" is left to the plugin.
func (p *parser) ipam(o *Object, at string) string {
	raw, _ := o.Get("ipam")
	ipam, err := ParseObject(raw)
	if err != nil {
		return ""
	}
	raw, _ = ipam.Get("type")
	name, err := Decode[string](raw, "a string")
	if err != nil || name == "" {
		return ""
	}
	if err := PluginType(name); err != nil {
		p.errorf(join(at, "ipam.type"), "%s %w", cnierr.Quote(name), err)
	}
	return name
}

// args checks the two objects that a pod's cni-args are merged into.
func (p *parser) args(o *Object, at string) {
	raw, ok := o.Get("args")
	if !ok || IsNull(raw) {
		return
	}
	args, err := ParseObject(raw)
	if err != nil {
		p.errorf(join(at, "args"), "%w", err)
		return
	}
	if raw, ok := args.Get("cni"); ok && !IsNull(raw) {
		if _, err := ParseObject(raw); err != nil {
			p.errorf(join(at, "args.cni"), "%w", err)
		}
	}
}

func (p *parser) text(o *Object, key string) string {
	raw, ok := o.Get(key)
	if !ok {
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

// version returns the newest supported version in cniVersion and cniVersions.
func (p *parser) version(o *Object) string {
	v := p.text(o, "cniVersion")
	if v != "" && !KnownVersion(v) {
		p.errorf("cniVersion", "%s is not one of %s", cnierr.Quote(v), strings.Join(Versions(), ", "))
	}
	raw, ok := o.Get("cniVersions")
	if !ok || IsNull(raw) {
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
