// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

// Package hostfiles reads the configuration files that a plan needs: those in confDir, the primary
// network's file, and the plugin directories next to them.
//
// It reads only paths that Weft's configuration names, whatever a planner requests. It opens only
// regular files, limits their size and number, and rejects symbolic links that leave the directory.
// The exception is a file of IPAM defaults, which a NAD names: only its IPAM keys are returned.
//
// An unusable file yields a warning and does not affect its neighbours. A network is never returned
// without one of its chained plugins, which could be a firewall.
package hostfiles

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/weftnet/weft/internal/cni/cnierr"
	"github.com/weftnet/weft/internal/cni/netconf"
	"github.com/weftnet/weft/internal/cni/plan"
	"github.com/weftnet/weft/internal/host/regular"
	"github.com/weftnet/weft/internal/ipam"
)

// maxFiles limits the files examined in one directory.
const maxFiles = 1024

// Read answers need. Problems are returned as Warnings, with Found false if nothing usable exists.
// clusterFile is the path of the primary network's file, if it has one.
func Read(conf *netconf.Conf, need plan.Need, clusterFile string) plan.File {
	r := &reader{file: plan.File{Need: need}}
	kind, rest, _ := strings.Cut(string(need), "/")
	switch kind {
	case "confDir":
		r.inDir(conf.ConfDir, rest)
	case "path":
		r.path(conf, rest)
	case "chain":
		if conf.ClusterNetwork == "" && conf.PrimaryConf != "" {
			clusterFile = conf.PrimaryConf
		}
		r.chain(clusterFile, rest)
	case ipam.Type:
		r.flatFile(rest)
	case ipam.TypeWhereabouts:
		r.flatFile(append([]string{rest}, ipam.FlatFiles()...)...)
	default:
		r.warn("need "+cnierr.Quote(string(need)), "", "this version of weft-cni cannot read the requested kind of file")
	}
	return r.file
}

// reader builds one plan.File.
type reader struct {
	file plan.File
}

func (r *reader) warn(object, field, format string, args ...any) {
	r.file.Warnings = append(r.file.Warnings, cnierr.Warning{Object: object, Field: field, Text: fmt.Sprintf(format, args...)})
}

// inDir finds the network with the given name in dir, or the first usable one if name is empty.
func (r *reader) inDir(dir, name string) {
	root, err := os.OpenRoot(dir)
	if err != nil {
		r.warn("directory "+dir, "", "%v", regular.Cause(err))
		return
	}
	defer root.Close()

	for _, base := range r.list(root, ".", ".conf", ".conflist", ".json") {
		path := filepath.Join(dir, base)
		data, err := regular.ReadIn(root, base, plan.MaxConfBytes)
		if err != nil {
			r.warn("file "+path, "", "%v; it is skipped", regular.Cause(err))
			continue
		}
		network, err := netconf.ParseFile(data, nil, "file "+path)
		switch {
		case name != "" && runsWeft(data): // it has the name of the primary network
		case name != "" && (network.Name == name || (err != nil && named(data, name))):
			// Return it even if invalid, so that plan reports the error.
			if r.use(root, path, data, network, err) {
				return
			}
		case err != nil && !errors.Is(err, netconf.ErrNoPlugins):
			r.skip(path, err)
		case name == "":
			if r.usable(root, path, data, network, err) {
				return
			}
		}
	}
}

// path reads a file or directory named by clusterNetwork or defaultNetworks.
func (r *reader) path(conf *netconf.Conf, path string) {
	if !filepath.IsAbs(path) {
		path = "/" + path // path/etc/x and path//etc/x are the same need
	}
	same := func(s string) bool { return filepath.IsAbs(s) && filepath.Clean(s) == filepath.Clean(path) }
	if !same(conf.ClusterNetwork) && !slices.ContainsFunc(conf.DefaultNetworks, same) {
		r.warn("file "+path, "", "not read, because neither clusterNetwork nor defaultNetworks names this absolute path")
		return
	}

	path = filepath.Clean(path)
	info, err := os.Stat(path)
	if err != nil {
		r.warn("file "+path, "", "%v", regular.Cause(err))
		return
	}
	if info.IsDir() {
		r.inDir(path, "")
		return
	}

	// The administrator chose this path, so follow symbolic links anywhere.
	data, err := regular.Read(path, plan.MaxConfBytes)
	if err != nil {
		r.warn("file "+path, "", "%v", regular.Cause(err))
		return
	}
	network, broken := netconf.ParseFile(data, nil, "file "+path)
	root, err := os.OpenRoot(filepath.Dir(path))
	if err != nil {
		r.warn("directory "+filepath.Dir(path), "", "%v", regular.Cause(err))
		return
	}
	defer root.Close()
	r.use(root, path, data, network, broken)
}

// chain reads the auxiliary chain. Its plugins are optional additions, so invalid files are skipped.
func (r *reader) chain(clusterFile, name string) {
	object := "auxiliary chain " + cnierr.Quote(name)
	if clusterFile == "" {
		r.warn(object, "", "cannot locate its directory, because the cluster network is not a file")
		return
	}
	if netconf.NetworkName(name) != nil {
		r.warn(object, "", "is not a valid directory name")
		return
	}
	dir := filepath.Dir(clusterFile)
	root, err := os.OpenRoot(dir)
	if err != nil {
		r.warn("directory "+dir, "", "%v", regular.Cause(err))
		return
	}
	defer root.Close()
	for _, c := range r.chained(root, name) {
		if c.err != nil {
			r.warn(object, "", "%v; it is skipped", c.err)
			continue
		}
		r.file.Chained = append(r.file.Chained, c.data)
	}
	if len(r.file.Chained) > 0 {
		r.file.Path = filepath.Join(dir, name)
		r.file.Found = true
	}
}

// usable is like use but skips an invalid configuration.
func (r *reader) usable(root *os.Root, path string, data []byte, network netconf.Network, broken error) bool {
	if !r.use(root, path, data, network, broken) {
		return false
	}
	if _, err := netconf.ParseFile(data, r.file.Chained, "file "+path); err != nil {
		r.file = plan.File{Need: r.file.Need, Warnings: r.file.Warnings}
		r.skip(path, err)
		return false
	}
	return true
}

// use stores a configuration file in r.file, together with the plugin files in the subdirectory that is named
// after its network. broken is the error from parsing data, if any.
//
// An invalid plugin file is stored too, so that planning reports it. If a plugin file cannot be read, use
// warns, stores nothing and returns false.
func (r *reader) use(root *os.Root, path string, data []byte, network netconf.Network, broken error) bool {
	// As in libcni, only a .conflist has a plugin subdirectory.
	list := filepath.Ext(path) == ".conflist" && (broken == nil || errors.Is(broken, netconf.ErrNoPlugins))
	var chain [][]byte
	if list && !network.LoadOnlyInlinedPlugins && netconf.NetworkName(network.Name) == nil {
		for _, c := range r.chained(root, network.Name) {
			switch {
			case c.data == nil:
				r.skip(path, c.err)
				return false
			case c.err != nil:
				r.warn("file "+path, "", "%v", c.err)
			}
			chain = append(chain, c.data)
		}
	}
	r.file.Found = true
	r.file.Path = path
	r.file.Data = data
	r.file.Chained = chain
	return true
}

func (r *reader) skip(path string, err error) {
	w := cnierr.Warning{Object: "file " + path, Text: err.Error() + "; it is skipped"}
	if fs := cnierr.All(err); len(fs) > 0 {
		w.Field, w.Text = fs[0].Field, fs[0].Text+"; it is skipped"
	}
	r.file.Warnings = append(r.file.Warnings, w)
}

// chainedFile is one file in a plugin subdirectory. data is nil if it is unreadable.
type chainedFile struct {
	data []byte
	err  error
}

// chained reads <root>/<dir>/*.conf in name order. A missing directory is empty.
func (r *reader) chained(root *os.Root, dir string) []chainedFile {
	info, err := root.Stat(dir)
	switch {
	case os.IsNotExist(err):
		return nil
	case err != nil:
		return []chainedFile{{err: fmt.Errorf("chained plugins in %s: %w", filepath.Join(root.Name(), dir), regular.Cause(err))}}
	case !info.IsDir():
		return nil // a file that happens to have the network's name
	}
	var all []chainedFile
	size := 0
	for _, base := range r.list(root, dir, ".conf") {
		path := filepath.Join(root.Name(), dir, base)
		data, err := regular.ReadIn(root, filepath.Join(dir, base), plan.MaxConfBytes)
		size += len(data)
		if err == nil && size > plan.MaxConfBytes {
			data, err = nil, fmt.Errorf("%w: the .conf files in its directory may have %d bytes in total", regular.ErrTooLarge, plan.MaxConfBytes)
		}
		if err == nil {
			_, err = netconf.ParseChained([][]byte{data}, "")
		}
		if err != nil {
			err = fmt.Errorf("chained plugin %s: %w", path, regular.Cause(err))
		}
		all = append(all, chainedFile{data: data, err: err})
	}
	return all
}

// list returns the names in dir that end in one of exts, sorted.
func (r *reader) list(root *os.Root, dir string, exts ...string) []string {
	object := "directory " + filepath.Join(root.Name(), dir)
	d, err := root.Open(dir)
	if err != nil {
		r.warn(object, "", "%v", regular.Cause(err))
		return nil
	}
	defer d.Close()
	all, err := d.Readdirnames(-1)
	if err != nil {
		r.warn(object, "", "%v", regular.Cause(err))
	}
	names := slices.DeleteFunc(all, func(n string) bool { return !slices.Contains(exts, filepath.Ext(n)) })
	slices.Sort(names)
	if len(names) > maxFiles {
		r.warn(object, "", "reading only the first %d of %d files", maxFiles, len(names))
		names = names[:maxFiles]
	}
	return names
}

// named reports whether a possibly invalid configuration has the given name.
func named(data []byte, name string) bool {
	o, err := netconf.ParseObject(data)
	if err != nil {
		return false
	}
	raw, ok := o.Get("name")
	return ok && string(raw) == `"`+name+`"`
}

// runsWeft reports whether data is a conflist that starts with weft-cni.
func runsWeft(data []byte) bool {
	var list struct{ Plugins []struct{ Type string } }
	return json.Unmarshal(data, &list) == nil && len(list.Plugins) > 0 && list.Plugins[0].Type == "weft-cni"
}
