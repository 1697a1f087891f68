// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package sandbox

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"
)

// DefaultBinDirs returns the existing directories where plugins may be installed: cni next to
// the executable (make build, release archives), the executable's own (go install), those in
// cniPath, and the usual system directories.
func DefaultBinDirs(executable, cniPath string) []string {
	own := filepath.Dir(executable)
	dirs := slices.Concat([]string{filepath.Join(own, "cni"), own}, filepath.SplitList(cniPath), []string{"/opt/cni/bin", "/usr/lib/cni", "/usr/libexec/cni"})
	return slices.DeleteFunc(dirs, func(dir string) bool { return !isDir(dir) })
}

// pluginDirs resolves dirs and checks that they hold the plugins that every run needs.
func pluginDirs(dirs []string) (resolved []string, err error) {
	for _, dir := range dirs {
		if dir, err = realDir(dir); err != nil {
			return nil, fmt.Errorf("--bin-dir: %w", err)
		}
		resolved = append(resolved, dir)
	}
	for _, plugin := range []struct{ name, remedy string }{
		{"weft-cni", "install it next to weft"},
		{"weft-planner", "install it next to weft"},
		{"loopback", "install the reference CNI plugins, for example the containernetworking-plugins package"},
	} {
		if !slices.ContainsFunc(resolved, func(dir string) bool { return exists(filepath.Join(dir, plugin.name)) }) {
			return nil, fmt.Errorf("no %s in %s (see --bin-dir); %s", plugin.name, strings.Join(resolved, ":"), plugin.remedy)
		}
	}
	return resolved, nil
}
