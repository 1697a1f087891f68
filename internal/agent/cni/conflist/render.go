// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package conflist

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"path"
	"path/filepath"
	"slices"

	"github.com/weftnet/weft/internal/cni/cnierr"
	"github.com/weftnet/weft/internal/cni/netconf"
	"github.com/weftnet/weft/internal/facts"
)

// The plugin type and default cniVersion of the published conflist.
const (
	Type    = "weft-cni"
	Version = "1.0.0"
)

// podAnnotations is the capability that makes the runtime pass the pod's annotations.
const podAnnotations = "io.kubernetes.cri.pod-annotations"

// Options describe the conflist to publish.
type Options struct {
	ConfDir  string // the runtime's configuration directory, as a host path
	ConfName string // file name ending in .conflist
	// PrimaryConf is the primary's file. If it is empty, the Publisher detects it.
	PrimaryConf string
	// Extra holds further keys of the weft-cni configuration.
	Extra       map[string]json.RawMessage
	AgentSocket string
	StateDir    string // optional
	BinDir      string // optional
	// CheckPlugins delays the first publication until BinDir has weft-cni and the primary's plugins.
	CheckPlugins bool
	// Elsewhere, if set, reports whether the runtime is known to search BinDir and to find a plugin in
	// another directory. That plugin need not be in BinDir.
	Elsewhere func(ctx context.Context, plugin string) bool

	disableGC bool
}

func (o Options) path() string { return filepath.Join(o.ConfDir, o.ConfName) }

func (o Options) binDir() string { return cmp.Or(o.BinDir, netconf.Defaults().BinDir) }

// Validate returns all errors in the options, each with its key.
func (o Options) Validate() error {
	var errs []error
	bad := func(key, format string, args ...any) {
		errs = append(errs, cnierr.New(cnierr.Config, "", key, format, args...))
	}

	for _, p := range []struct{ key, value string }{
		{"confDir", o.ConfDir},
		{"agentSocket", o.AgentSocket},
		{"primaryConf", cmp.Or(o.PrimaryConf, "/")},
		{"stateDir", cmp.Or(o.StateDir, "/")},
		{"binDir", cmp.Or(o.BinDir, "/")},
	} {
		if !filepath.IsAbs(p.value) {
			bad(p.key, "%s is not an absolute path", cnierr.Quote(p.value))
		}
	}

	if o.ConfName == "" || o.ConfName[0] == '.' || o.ConfName != path.Base(o.ConfName) || path.Ext(o.ConfName) != ".conflist" {
		bad("confName", "%s must be a file name ending in .conflist", cnierr.Quote(o.ConfName))
	}
	if o.PrimaryConf != "" && filepath.Clean(o.PrimaryConf) == o.path() {
		bad("primaryConf", "%s is the file that Weft publishes; name the pod network's file instead", cnierr.Quote(o.PrimaryConf))
	}
	for _, key := range slices.Sorted(maps.Keys(o.Extra)) {
		if err := CheckExtraKey(key); err != nil {
			bad(key, "%w", err)
		} else if err := netconf.CheckJSON(o.Extra[key]); err != nil {
			bad(key, "%w", err)
		}
	}
	if len(errs) > 0 {
		return errors.Join(errs...)
	}

	_, err := o.Warnings()
	return err
}

// Warnings returns the warnings that weft-cni would print for these options.
func (o Options) Warnings() ([]cnierr.Warning, error) {
	// A published conflist always has primaryConf, without which defaultNetworks would be ignored.
	o.PrimaryConf = cmp.Or(o.PrimaryConf, "/primary.conflist")
	b, err := Render(o, []byte(`{"cniVersion":"1.1.0","name":"check","type":"check"}`))
	if b == nil { // otherwise read returns the same error, with the warnings
		return nil, err
	}
	_, warnings, err := read(b)
	return warnings, err
}

// CheckExtraKey returns an error if key is not allowed in Options.Extra.
func CheckExtraKey(key string) error {
	const (
		set     = "is set by the agent; remove it"
		runtime = "is set by the container runtime; remove it"
		without = "applies only when running without the agent; remove it"
	)
	switch key {
	case "cniVersion", "cniVersions", "name", "type", "capabilities", "delegates", "clusterNetwork", "agentSocket", "stateDir", "binDir", "primaryConf":
		return errors.New(set)
	case "runtimeConfig", "prevResult", "cni.dev/valid-attachments", "cni.dev/attachments":
		return errors.New(runtime)
	case "kubeconfig", "manifests":
		return errors.New(without)
	case "args", "ipam", "dns":
		return errors.New("has no effect; remove it")
	}
	if !slices.ContainsFunc(netconf.Keys(), func(k netconf.Key) bool { return k.Name == key }) {
		return errors.New("is not a key of Weft's CNI configuration")
	}
	return nil
}

// Render returns the conflist with primary as its default network. It fails if weft-cni would reject
// the result.
func Render(o Options, primary []byte) ([]byte, error) {
	return render(o, primary, nil, defaultVersions())
}

// defaultVersions are published as cniVersions, with the first also as cniVersion. libcni 1.1
// (containerd 1.x, CRI-O 1.30) ignores the list and cannot read 1.1.0 results. Newer runtimes pick
// 1.1.0 from it, which adds STATUS and GC.
func defaultVersions() []string { return []string{Version, "1.1.0"} }

func render(o Options, primary []byte, appended []*netconf.Object, versions []string) ([]byte, error) {
	primary = withoutDuplicates(primary, appended)
	n, err := netconf.ParseFile(primary, nil, "primary configuration")
	if err != nil {
		return nil, err
	}
	plugin := []member{
		{"type", netconf.String(Type)},
		{"capabilities", capabilities(n)},
		{"agentSocket", netconf.String(o.AgentSocket)},
	}
	if o.StateDir != "" && o.StateDir != netconf.DefaultStateDir {
		plugin = append(plugin, member{"stateDir", netconf.String(o.StateDir)})
	}
	if o.BinDir != "" && o.BinDir != netconf.Defaults().BinDir {
		plugin = append(plugin, member{"binDir", netconf.String(o.BinDir)})
	}
	for _, key := range slices.Sorted(maps.Keys(o.Extra)) {
		plugin = append(plugin, member{key, o.Extra[key]})
	}
	if o.PrimaryConf != "" {
		plugin = append(plugin, member{"primaryConf", netconf.String(o.PrimaryConf)})
	}
	plugin = append(plugin, member{"delegates", slices.Concat([]byte("["), bytes.TrimSpace(primary), []byte("]"))})

	inner := object(plugin, "      ")
	for _, p := range appended {
		inner = slices.Concat(inner, []byte(",\n    "), p.Bytes())
	}
	list := []member{
		{"cniVersion", netconf.String(versions[0])},
		{"cniVersions", netconf.StringList(versions)},
		{"name", netconf.String(n.Name)},
		// The plugins in the subdirectory of that name are already part of the primary.
		{"loadOnlyInlinedPlugins", json.RawMessage("true")},
	}
	if o.disableGC {
		list = append(list, member{"disableGC", json.RawMessage("true")})
	}
	out := object(append(list, member{"plugins", slices.Concat([]byte("[\n    "), inner, []byte("\n  ]"))}), "  ")
	out = append(out, '\n')
	_, err = Read(out)
	return out, err
}

// capabilities returns the union of the primary's capabilities and Weft's own.
func capabilities(n netconf.Network) json.RawMessage {
	all := map[string]bool{podAnnotations: true}
	for _, p := range n.Plugins {
		for name, on := range p.Capabilities {
			if on {
				all[name] = true
			}
		}
	}
	b, _ := json.Marshal(all) // cannot fail
	return b
}

// member is a JSON object member whose value is written verbatim.
type member struct {
	key   string
	value json.RawMessage
}

// object formats a JSON object with one member per line.
func object(members []member, indent string) []byte {
	var b bytes.Buffer
	for i, m := range members {
		start := ",\n"
		if i == 0 {
			start = "{\n"
		}
		fmt.Fprintf(&b, "%s%s%s: %s", start, indent, netconf.String(m.key), m.value)
	}
	fmt.Fprintf(&b, "\n%s}", indent[2:])
	return b.Bytes()
}

// Published is the content of a published conflist.
type Published struct {
	PrimaryConf string // the primary's file
	Primary     []byte // the embedded primary

	appended []*netconf.Object // plugins that others added after weft-cni
}

// Read parses a published conflist. It fails if b is not one, or if weft-cni would reject it.
func Read(b []byte) (Published, error) {
	p, _, err := read(b)
	return p, err
}

func read(b []byte) (p Published, warnings []cnierr.Warning, err error) {
	const object = "published conflist"
	outer, err := netconf.ParseObject(b)
	if err != nil {
		return p, nil, cnierr.New(cnierr.Config, object, "", "%w", err)
	}
	plugins := outer.Objects("plugins")
	if len(plugins) == 0 || plugins[0].Text("type") != Type {
		return p, nil, cnierr.New(cnierr.Config, object, "", "was not published by Weft")
	}
	for i, plugin := range plugins[1:] {
		if kind := plugin.Text("type"); kind != path.Base(kind) || facts.IsMetaPlugin(kind) {
			return p, nil, cnierr.New(cnierr.Config, object, fmt.Sprintf("plugins[%d].type", i+1), "%s cannot run after weft-cni", cnierr.Quote(kind))
		}
	}
	o := plugins[0]
	raw, _ := o.Get("delegates")
	primaries, err := netconf.Elements(raw)
	if err != nil || len(primaries) != 1 {
		return p, nil, cnierr.New(cnierr.Config, object, "plugins[0].delegates", "must contain exactly one network")
	}
	// Inject the keys that the runtime adds.
	o.Set("name", netconf.String(outer.Text("name")))
	o.Set("cniVersion", netconf.String(Version))
	conf, warnings, err := netconf.Parse(o.Bytes())
	if err != nil {
		return p, warnings, err
	}
	return Published{PrimaryConf: conf.PrimaryConf, Primary: primaries[0], appended: plugins[1:]}, warnings, nil
}
