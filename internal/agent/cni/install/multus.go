// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package install

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/weftnet/weft/internal/agent/cni/conflist"
	"github.com/weftnet/weft/internal/agent/cni/multus"
	"github.com/weftnet/weft/internal/cni/netconf"
	"github.com/weftnet/weft/internal/host/regular"
)

// multusFiles returns the content of Multus' configuration files, by path.
func (u *uninstall) multusFiles() map[string][]byte {
	all := map[string][]byte{}
	entries, _ := os.ReadDir(u.ConfDir) // readFormer has reported any error
	for _, e := range entries {
		if !slices.Contains([]string{".conf", ".conflist", ".json"}, filepath.Ext(e.Name())) {
			continue
		}
		path := u.confPath(e.Name())
		if data, _ := regular.Read(path, maxFile); multus.Parse(data) != nil {
			all[path] = data
		}
	}
	return all
}

// disableRemovedMultus renames the files that Multus left behind when it was removed. The runtime would use
// them next, and no pod could start. A Multus that is only restarting writes its file again.
func (u *uninstall) disableRemovedMultus() error {
	if !u.hides(multus.Before) || multus.Process(u.ProcDir) != "" {
		return nil
	}
	for path := range u.multusFiles() {
		if err := os.Rename(path, path+".disabled"); err != nil {
			return fmt.Errorf("confDir: %w", err)
		}
		u.logf("renamed %s to *.disabled, because Multus does not run on this node", path)
	}
	return nil
}

// repairMultus gives the primary network back to a Multus that has taken Weft's conflist for it.
func (u *uninstall) repairMultus() error {
	for path, data := range u.multusFiles() {
		if repaired := u.withoutWeft(data); repaired != nil {
			if err := rewrite(path, path, repaired); err != nil {
				return fmt.Errorf("remove weft-cni from %s: %w", path, err)
			}
			u.logf("replaced weft-cni with the primary network in %s", path)
		}
	}
	return nil
}

// withoutWeft returns the file that Multus would have generated without Weft, or nil if data needs no change.
func (u *uninstall) withoutWeft(data []byte) []byte {
	field, conf := multus.WeftAsPrimary(multus.Parse(data), u.confData)
	own, err := conflist.Read(conf)
	if err != nil {
		return nil
	}
	if len(u.confs) > 0 { // the primary network may have changed since Multus started
		if latest, err := conflist.Read(u.confs[0].data); err == nil {
			own = latest
		}
	}
	file, _ := netconf.ParseObject(data) // Parse has validated it
	plugins := file.Plugins()
	keys := plugins[0]
	if field == "clusterNetwork" {
		keys.Set(field, netconf.String(u.primaryPath(own, filepath.Dir(keys.Text(field)))))
	} else {
		delegates := keys.Objects("delegates")
		delegates[0], _ = netconf.ParseObject(own.AppendTo(own.Primary)) // Read has validated it
		keys.Set("delegates", conflist.Array(delegates))
		if version, ok := delegates[0].Get("cniVersion"); ok { // Multus returns the primary network's result as it is
			file.Set("cniVersion", version)
		}
	}
	if keys != file {
		file.Set("plugins", conflist.Array(plugins))
	}
	return file.Bytes()
}

// primaryPath returns the path of own's primary network for a Multus that has ConfDir mounted at mount.
func (u *uninstall) primaryPath(own conflist.Published, mount string) string {
	path := own.PrimaryConf
	if u.hides(filepath.Base(path)) { // handBack has replaced it
		path = asConflist(path)
	}
	if rest, inside := strings.CutPrefix(path, filepath.Clean(u.ConfDir)+"/"); inside {
		return filepath.Join(mount, rest)
	}
	return path
}
