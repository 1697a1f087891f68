// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package delegate

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/weftnet/weft/internal/cni/cnierr"
	"github.com/weftnet/weft/internal/cni/netconf"
	"github.com/weftnet/weft/internal/cni/results"
)

// injected holds the values that a command adds to a plugin's configuration. Nil ones are omitted.
type injected struct {
	prevResult    json.RawMessage
	runtimeConfig map[string]json.RawMessage
	valid         json.RawMessage
}

// pluginConf builds the stdin of plugin i.
func pluginConf(n netconf.Network, i int, keys injected) ([]byte, error) {
	plugin := n.Plugins[i]
	o, err := netconf.ParseObject(slices.Clone(plugin.Conf))
	if err != nil {
		return nil, fmt.Errorf("configuration %w", err)
	}
	if n.Name != "" {
		o.Set("name", netconf.String(n.Name))
	}
	if n.CNIVersion != "" {
		o.Set("cniVersion", netconf.String(n.CNIVersion))
	}
	if keys.prevResult != nil {
		o.Set("prevResult", keys.prevResult)
	}
	if args := capabilityArgs(plugin, keys.runtimeConfig); args != nil {
		o.Set("runtimeConfig", args)
	}
	if keys.valid != nil {
		o.Set("cni.dev/valid-attachments", keys.valid)
		// Some plugins read the name that an earlier CNI specification used.
		o.Set("cni.dev/attachments", keys.valid)
	}
	return o.Bytes(), nil
}

// capabilityArgs returns the arguments for the capabilities that a plugin declares, or nil if there are none.
// Keys are sorted and values keep their bytes.
func capabilityArgs(plugin netconf.Plugin, args map[string]json.RawMessage) json.RawMessage {
	var b []byte
	for _, name := range slices.Sorted(maps.Keys(args)) {
		if !plugin.Capabilities[name] {
			continue
		}
		b = append(b, ',')
		b = append(append(append(b, netconf.String(name)...), ':'), args[name]...)
	}
	if b == nil {
		return nil
	}
	b[0] = '{'
	return append(b, '}')
}

// convert converts a result to a CNI version. Nil stays nil.
func convert(result []byte, version string) (json.RawMessage, error) {
	if result == nil {
		return nil, nil
	}
	return results.Convert(result, version)
}

// atLeast reports whether version is valid and is major.minor or newer.
func atLeast(version string, major, minor int) bool {
	first, rest, _ := strings.Cut(version, ".")
	second, _, _ := strings.Cut(rest, ".")
	gotMajor, err := strconv.Atoi(first)
	if err != nil {
		return false
	}
	gotMinor, err := strconv.Atoi(second)
	if err != nil {
		return false
	}
	if gotMajor != major {
		return gotMajor > major
	}
	return gotMinor >= minor
}

// Find returns the path of a plugin's executable, following symbolic links. path is a list of
// directories, like CNI_PATH. pluginType must be a bare file name.
func Find(pluginType, path string) (string, error) {
	if pluginType == "" || pluginType == "." || pluginType == ".." || strings.ContainsAny(pluginType, "/\x00") {
		return "", fmt.Errorf("type %s is not a bare file name", cnierr.Quote(pluginType))
	}
	unusable := ""
	for _, dir := range filepath.SplitList(path) {
		if dir == "" {
			continue
		}
		file := filepath.Join(dir, pluginType)
		info, err := os.Stat(file)
		if errors.Is(err, fs.ErrNotExist) || errors.Is(err, fs.ErrInvalid) {
			continue
		}
		switch {
		case err != nil:
			unusable = err.Error()
		case !info.Mode().IsRegular() || info.Mode()&0o111 == 0:
			unusable = file + " is not an executable file"
		default:
			return file, nil
		}
	}
	if unusable != "" {
		return "", fmt.Errorf("find plugin %s: %s", cnierr.Quote(pluginType), unusable)
	}
	return "", fmt.Errorf("find plugin %s: no such file in %s: %w", cnierr.Quote(pluginType), cnierr.Quote(path), fs.ErrNotExist)
}
