// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package conflist

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"

	"github.com/weftnet/weft/internal/cni/cnierr"
	"github.com/weftnet/weft/internal/cni/netconf"
	"github.com/weftnet/weft/internal/facts"
)

// File is a candidate for the primary configuration.
type File struct {
	Path    string
	Data    []byte
	Chained [][]byte // plugins from the subdirectory named after the network
	Err     error    // read error
}

// Choice is the result of Find.
type Choice struct {
	Path    string   // the primary's file, or empty
	Primary []byte   // its configuration including chained plugins; nil if Fault is set
	Fault   error    // why there is no usable primary
	Skipped []error  // invalid files that sort before Path
	Own     []string // Weft and Multus files that sort before Path
}

// Errors wrapped by Choice and Status.
var (
	ErrNone   = errors.New("no primary CNI configuration exists (install a pod network, or check cni.confDir)")
	ErrGone   = errors.New("the primary CNI configuration is missing")
	ErrBroken = errors.New("the primary CNI configuration is invalid")
	ErrNested = errors.New("the primary CNI configuration must not call Weft or Multus")
)

// Find returns the first valid configuration by file name that is not Weft's or Multus'. It skips
// invalid files, except current, the primary so far, which it returns with ErrBroken.
func Find(files []File, current string) Choice {
	files = slices.Clone(files)
	slices.SortStableFunc(files, func(a, b File) int { return cmp.Compare(path.Base(a.Path), path.Base(b.Path)) })
	var c Choice
	for _, f := range files {
		primary, err := parsePrimary(f)
		switch {
		case errors.Is(err, errOwn):
			c.Own = append(c.Own, f.Path)
		case err == nil || errors.Is(err, ErrNested):
			c.Path = f.Path
			c.Primary = primary
			c.Fault = err
			return c
		case f.Path == current:
			c.Path = f.Path
			c.Fault = fmt.Errorf("%w: %w", ErrBroken, err)
			return c
		default:
			c.Skipped = append(c.Skipped, err)
		}
	}
	c.Fault = ErrNone
	return c
}

var errOwn = errors.New("is a Weft or Multus configuration, not a pod network")

// parsePrimary validates f and returns it in the form of a delegate.
func parsePrimary(f File) ([]byte, error) {
	object := "file " + f.Path
	if f.Err != nil {
		return nil, cnierr.New(cnierr.Config, object, "", "%w", f.Err)
	}
	name, plugins := outline(f.Data)
	// Check this first, so that an invalid Weft file is still recognized.
	if name == ownName || (len(plugins) > 0 && facts.IsMetaPlugin(plugins[0].Text("type"))) {
		return nil, fmt.Errorf("%s %w", object, errOwn)
	}
	for _, raw := range f.Chained {
		if o, err := netconf.ParseObject(raw); err == nil {
			plugins = append(plugins, o)
		}
	}
	for i, p := range plugins {
		if kind := nested(p); kind != "" {
			return nil, cnierr.New(cnierr.Config, object, fmt.Sprintf("plugins[%d]", i), "type %s: %w", cnierr.Quote(kind), ErrNested)
		}
	}
	n, err := netconf.ParseFile(f.Data, f.Chained, object)
	if err != nil {
		return nil, err
	}
	if n.Name == "" {
		return nil, cnierr.New(cnierr.Config, object, "name", "is required")
	}
	return delegate(f, n)
}

// outline extracts the name and plugins without validation. netconf would reject the Weft and Multus
// types that the caller is looking for.
func outline(data []byte) (name string, plugins []*netconf.Object) {
	o, err := netconf.ParseObject(data)
	if err != nil {
		return "", nil
	}
	return o.Text("name"), o.Plugins()
}

// nested returns the Weft or Multus type in plugin, its "delegate" or its "delegates", or "".
func nested(plugin *netconf.Object) string {
	if kind := plugin.Text("type"); facts.IsMetaPlugin(kind) {
		return kind
	}
	inner := plugin.Objects("delegates")
	if raw, ok := plugin.Get("delegate"); ok {
		if o, err := netconf.ParseObject(raw); err == nil {
			inner = append(inner, o)
		}
	}
	for _, o := range inner {
		if kind := o.Text("type"); facts.IsMetaPlugin(kind) {
			return kind
		}
	}
	return ""
}

// delegate returns the file's bytes with subdirectory plugins inlined, since those are not loaded for
// a delegate.
func delegate(f File, n netconf.Network) ([]byte, error) {
	data := bytes.TrimSpace(f.Data)
	o, err := netconf.ParseObject(data)
	if err != nil {
		return nil, cnierr.New(cnierr.Config, "file "+f.Path, "", "%w", err)
	}
	raw, list := o.Get("plugins")
	_, single := o.Get("type")
	if len(f.Chained) == 0 || n.LoadOnlyInlinedPlugins || (single && (!list || netconf.IsNull(raw))) {
		return data, nil
	}
	plugins := make([]string, len(n.Plugins))
	for i, p := range n.Plugins {
		plugins[i] = string(bytes.TrimSpace(p.Conf))
	}
	o.Set("plugins", json.RawMessage("["+strings.Join(plugins, ",")+"]"))
	return o.Bytes(), nil
}
