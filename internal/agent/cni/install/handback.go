// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package install

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/weftnet/weft/internal/agent/cni/conflist"
	"github.com/weftnet/weft/internal/host/atomicfile"
	"github.com/weftnet/weft/internal/host/regular"
)

// withdrawConfs hides the conflists and keeps the plugins that others appended in effect. Those of
// Weft's file move to the primary network's. Another installer's copy of Weft's file sorts before
// that, so it gets them instead, and the primary network in place of weft-cni.
func (u *uninstall) withdrawConfs() error {
	first := u.firstConf()
	// An earlier run has dealt with a hidden file, whose plugins may have been uninstalled since.
	data, _ := regular.Read(u.confPath(first), maxFile)
	own, _ := conflist.Read(data)
	if len(own.Appended()) > 0 && len(u.copies()) == 0 {
		if err := u.handBack(own); err != nil {
			return fmt.Errorf("move the plugins %s to %s: %w", strings.Join(own.Appended(), ", "), own.PrimaryConf, err)
		}
	}

	if err := u.repairMultus(); err != nil {
		return err
	}
	if err := u.disableRemovedMultus(); err != nil {
		return err
	}
	if err := u.hideConfs(); err != nil {
		return err
	}

	plugins := own.Appended()
	// The copies come last, because their installers would copy Weft's file again.
	for path, copied := range u.copies() {
		if own.Primary == nil {
			own.Primary = copied.Primary
		}
		if err := rewrite(path, path, own.AppendTo(copied.AppendTo(own.Primary))); err != nil {
			return errors.Join(fmt.Errorf("remove weft-cni from %s: %w", path, err), u.restoreConfs())
		}
		u.logf("replaced weft-cni with the primary network in %s", path)
		plugins = append(plugins, copied.Appended()...)
	}
	slices.Sort(plugins)
	for _, kind := range slices.Compact(plugins) {
		u.logf("restart the pod that installs %s on this node, because it may wait for %s to return", kind, first)
	}
	return nil
}

// copies returns other installers' copies of Weft's conflist, by path.
func (u *uninstall) copies() map[string]conflist.Published {
	all := map[string]conflist.Published{}
	entries, _ := os.ReadDir(u.ConfDir) // readFormer has reported any error
	for _, e := range entries {
		if e.Name() == u.ConfName || filepath.Ext(e.Name()) != ".conflist" {
			continue
		}
		data, _ := regular.Read(u.confPath(e.Name()), maxFile)
		if p, _ := conflist.Read(data); p.IsCopy(e.Name()) {
			all[u.confPath(e.Name())] = p
		}
	}
	return all
}

// handBack appends own's appended plugins to the primary network's file.
func (u *uninstall) handBack(own conflist.Published) error {
	from := own.PrimaryConf
	plugins := strings.Join(own.Appended(), ", ")
	data, err := regular.Read(from, maxFile)
	primary := conflist.Find([]conflist.File{{Path: from, Data: data, Err: err}}, "").Primary
	if primary == nil || filepath.Dir(from) != filepath.Clean(u.ConfDir) {
		u.logf("new pods start without %s: the primary network's file %q is missing, invalid or outside %s", plugins, from, u.ConfDir)
		return nil
	}
	// Runtimes accept several plugins only in a .conflist.
	to := asConflist(from)
	if err := rewrite(from, to, own.AppendTo(primary)); err != nil {
		return err
	}
	if to != from {
		u.confs = append(u.confs, published{filepath.Base(from), nil})
	}
	u.logf("moved %s to %s", plugins, to)
	return nil
}

func asConflist(path string) string {
	return strings.TrimSuffix(path, filepath.Ext(path)) + ".conflist"
}

// rewrite writes a file at to, with the mode of the one at from.
func rewrite(from, to string, data []byte) error {
	info, err := os.Stat(from)
	if err != nil {
		return err
	}
	if _, err := atomicfile.Leftovers(to); err != nil {
		return err
	}
	return atomicfile.File(to, info.Mode().Perm(), bytes.NewReader(data))
}
