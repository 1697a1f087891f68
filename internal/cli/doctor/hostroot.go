// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package doctor

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/weftnet/weft/internal/cni/cnierr"
	"github.com/weftnet/weft/internal/cni/netconf"
	"github.com/weftnet/weft/internal/cni/plugin/delegate"
)

// hostRoot is the mount point of a node's file system, or "" for the local one.
type hostRoot string

// maxLinks is the kernel's limit on symlinks in one path.
const maxLinks = 40

// path translates a host path. Symlinks resolve as in a chroot and cannot leave the root.
func (r hostRoot) path(path string) string {
	if r == "" {
		return path
	}
	done, rest := "/", parts(path)
	for links := 0; len(rest) > 0; {
		next := filepath.Join(done, rest[0]) // ".." of the root is the root
		rest = rest[1:]
		target, err := os.Readlink(filepath.Join(string(r), next))
		if err != nil {
			done = next
			continue
		}
		links++
		if links > maxLinks {
			return filepath.Join(string(r), next) // a symlink loop
		}
		if filepath.IsAbs(target) {
			done = "/"
		}
		rest = append(parts(target), rest...)
	}
	return filepath.Join(string(r), done)
}

// parts splits a path. It keeps "..", whose meaning depends on symlinks.
func parts(path string) []string {
	return strings.FieldsFunc(path, func(c rune) bool { return c == '/' })
}

func (r hostRoot) isLocal() bool { return r == "" }

// findPlugin searches colon-separated host directories as weft-cni does.
func (r hostRoot) findPlugin(name, dirs string) (string, error) {
	if r.isLocal() || netconf.PluginType(name) != nil {
		return delegate.Find(name, dirs)
	}
	for _, dir := range filepath.SplitList(dirs) {
		at := r.path(filepath.Join(dir, name))
		if found, err := delegate.Find(filepath.Base(at), filepath.Dir(at)); err == nil {
			return found, nil
		}
	}
	return "", fmt.Errorf("find plugin %s: no such executable file in %s below %s", cnierr.Quote(name), cnierr.Quote(dirs), string(r))
}
