// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package doctor

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/weftnet/weft/internal/agent/cni/conflist"
	"github.com/weftnet/weft/internal/agent/cni/multus"
	"github.com/weftnet/weft/internal/cli/checks"
	"github.com/weftnet/weft/internal/cli/nodefs"
	"github.com/weftnet/weft/internal/cli/output"
	"github.com/weftnet/weft/internal/cni/cnierr"
	"github.com/weftnet/weft/internal/cni/netconf"
	"github.com/weftnet/weft/internal/cni/plugin/multuscache"
	"github.com/weftnet/weft/internal/host/regular"
)

// readConfs reads confDir as runtimes do: *.conf, *.conflist and *.json, sorted by name.
func (d *NodeDoctor) readConfs() {
	if d.state != nil {
		d.ConfDir = cmp.Or(d.ConfDir, d.state.State.Paths.ConfDir)
	}
	d.layout = findLayout(d.FS, d.ConfDir)
	if d.state == nil && d.ConfDir == "" && d.layout.platform != "generic" {
		d.Info(checks.Platform, "found the directories of %s; --conf-dir and --bin-dir select others", d.layout.platform)
	}
	d.ConfDir = cmp.Or(d.ConfDir, d.layout.confDir)
	dir := d.FS.Path(d.ConfDir)
	entries, err := os.ReadDir(dir)
	if err != nil {
		if !errors.Is(err, fs.ErrNotExist) {
			d.Skip("%s: %v", d.ConfDir, regular.Cause(err))
		}
		return
	}
	for _, e := range entries {
		if e.IsDir() || e.Name() == conflist.FormerFile || !slices.Contains([]string{".conf", ".conflist", ".json"}, filepath.Ext(e.Name())) {
			continue
		}
		c := d.FS.ReadConf(filepath.Join(d.ConfDir, e.Name()))
		d.Files = append(d.Files, c)
	}
	d.parseOwn()
}

// ReadFiles reads the node's CNI configuration, and fills in the paths that Options leaves empty.
func (d *NodeDoctor) ReadFiles() {
	d.readConfs()
	d.choosePaths()
	d.findAliases()
}

// parseOwn parses the first valid Weft configuration. checkConf reports invalid ones.
func (d *NodeDoctor) parseOwn() {
	for _, c := range d.Files {
		if d.Own == nil && c.Own != nil && c.Weft() {
			d.Own, _, _ = netconf.Parse(c.Own.Bytes())
		}
	}
}

// findAliases detects weft-cni installed under one of Multus' names.
func (d *NodeDoctor) findAliases() {
	for i := range d.Files {
		if c := &d.Files[i]; c.Multus() {
			c.Alias = d.IsWeft(c.Types)
		}
	}
	d.parseOwn()
}

// ConfData returns a file in ConfDir, or nil if it cannot be read.
func (d *NodeDoctor) ConfData(name string) []byte {
	data, _ := d.FS.ReadFile(filepath.Join(d.ConfDir, name))
	return data
}

// checkOrder checks that Weft's file sorts first, because runtimes use only the first.
func (d *NodeDoctor) checkOrder() {
	check := checks.ConfOrder
	at := slices.IndexFunc(d.Files, nodefs.Conf.Weft)
	switch {
	case len(d.Files) == 0:
		d.Add(ResultFault, check, d.ConfDir+" has no CNI configuration, so the node has no pod network", "install a primary CNI plugin, or set --conf-dir if the runtime uses another directory")
	case d.Files[0].Err != nil:
		d.Add(ResultFault, check, fmt.Sprintf("%s sorts first and is invalid: %v", d.Files[0].Name, output.FirstError(d.Files[0].Err)), "fix or remove the file; it can prevent all pods from starting")
	case at == 0:
		d.OK(check, "%s is the first of %s", d.Files[0].Name, output.Count(len(d.Files), "configuration"))
	case at > 0:
		d.Add(ResultFault, check, fmt.Sprintf("the runtime uses %s (%s), not %s", d.Files[0].Name, strings.Join(d.Files[0].Types, ", "), d.Files[at].Name),
			conflist.OrderRemedy(d.Files[0].Name, d.ConfData))
	default:
		d.Add(ResultFault, check, fmt.Sprintf("Weft's configuration is missing: the runtime uses %s (%s), so pods get no secondary networks", d.Files[0].Name, strings.Join(d.Files[0].Types, ", ")),
			"run weft get node to see why the agent has not written it")
	}
}

// checkConf validates Weft's configurations.
func (d *NodeDoctor) checkConf() {
	for _, c := range d.Files {
		if c.Own == nil || !c.Weft() {
			continue
		}
		_, warnings, err := netconf.Parse(c.Own.Bytes())
		for _, cniErr := range cnierr.All(err) {
			d.Add(ResultFault, checks.Conf, c.Name+": "+cniErr.Error(), "fix the file, or restart the agent if it generated the file")
		}
		for _, w := range warnings {
			d.Add(ResultWarn, checks.Conf, fmt.Sprintf("%s: %s", c.Name, (&cnierr.Error{Object: w.Object, Field: w.Field, Text: w.Text}).Error()), "")
		}
		if err == nil && len(warnings) == 0 {
			d.OK(checks.Conf, "%s is valid", c.Name)
		}
	}
}

// checkPrimary validates the default network's configuration.
func (d *NodeDoctor) checkPrimary() {
	check := checks.Primary
	path := ""
	switch {
	case d.Own != nil:
		path = d.Own.PrimaryConf
	case d.state != nil:
		path = d.state.State.Conf.Primary
	}

	if path == "" {
		switch {
		case d.Own == nil:
		case d.Own.ClusterNetwork != "":
			d.Info(check, "the default network is %s", d.Own.ClusterNetwork)
		case len(d.Own.Delegates) > 0:
			d.OK(check, "the default network %s is defined inline", d.Own.Delegates[0].Name)
		}
		return
	}

	const remedy = "check the primary CNI plugin's pod; Weft reports the network as not ready until this file is valid"
	b, err := d.FS.ReadFile(path)
	if err != nil {
		d.Add(ResultFault, check, fmt.Sprintf("%s: %v", path, err), remedy)
		return
	}
	network, err := netconf.ParseNetwork(b, "")
	if err != nil {
		d.Add(ResultFault, check, fmt.Sprintf("%s: %s", path, output.FirstError(err)), remedy)
		return
	}
	d.OK(check, "%s, network %s", path, network.Name)
}

// checkMultus reports files left over from Multus.
func (d *NodeDoctor) checkMultus() {
	check := checks.Multus
	d.CheckOrderForCRIO()
	report := func(what, remedy string) {
		if len(d.Files) > 0 && d.Files[0].Name == multus.Before {
			d.Info(check, "%s belongs to Multus, which Weft has replaced", what)
		} else {
			d.Add(ResultWarn, check, what+" belongs to Multus", remedy)
		}
	}
	for _, c := range d.Files {
		if c.Multus() && !c.Alias {
			report(c.Name+" in "+d.ConfDir, "delete Multus' DaemonSet, then the file: docs/migrate/multus.md")
		}
	}
	for _, path := range []string{filepath.Join(d.ConfDir, "multus.d"), "/run/multus/multus.sock"} {
		if _, err := os.Lstat(d.FS.Path(path)); err == nil {
			report(path, "delete Multus' DaemonSet, then remove this path")
		}
	}
	own := cmp.Or(d.Own, netconf.Defaults())
	left, err := multuscache.List(d.FS.Path(own.CNIDir))
	switch {
	case err != nil:
		d.Skip("Multus' cache in %s: %v", own.CNIDir, regular.Cause(err))
	case len(left) > 0:
		d.Info(check, "%s in %s: Weft uses and removes each when its pod is deleted", output.Count(len(left), "Multus cache file"), own.CNIDir)
	}
}

// CRIODeletes is why Weft's file must not sort before Multus' there: CRI-O's GC lists no running pods for
// any network but the first.
const CRIODeletes = "when CRI-O restarts, it deletes the interfaces of the pods that Multus attached"

// CheckOrderForCRIO warns if CRI-O still loads Multus' file, but no longer as its default network.
func (d *NodeDoctor) CheckOrderForCRIO() {
	if i := slices.IndexFunc(d.Files, nodefs.Conf.Multus); i > 0 && d.Files[0].Weft() && d.FS.RunsCRIO() {
		d.AddAt(ResultWarn, checks.ConfOrder, "file "+d.Files[i].Name, "", "sorts after Weft's file; "+CRIODeletes,
			"recreate those pods, or remove Multus and this file: docs/migrate/multus.md")
	}
}

// IsWeft reports whether the Multus binary among types is really weft-cni.
func (d *NodeDoctor) IsWeft(types []string) bool {
	for _, name := range types {
		if at, err := d.FS.FindPlugin(name, d.BinDir); err == nil && (name == "multus" || name == "multus-shim") {
			pkg, _, err := buildInfo(at)
			return err == nil && strings.HasSuffix(pkg, "/cmd/weft-cni")
		}
	}
	return false
}

// CheckCilium looks for Weft or Multus configurations that Cilium has renamed.
func (d *NodeDoctor) CheckCilium() {
	entries, _ := os.ReadDir(d.FS.Path(d.ConfDir)) // readConfs reports the error
	for _, e := range entries {
		original, renamed := strings.CutSuffix(e.Name(), ".cilium_bak")
		if !renamed {
			continue
		}
		path := filepath.Join(d.ConfDir, e.Name())
		c := d.FS.ReadConf(path)
		result := faultIf(c.Weft() && !slices.ContainsFunc(d.Files, nodefs.Conf.Weft)) // the copy may predate the setting's change
		if c.Weft() || c.Multus() {
			d.AddAt(result, checks.Cilium, "file "+path, "", "Cilium disabled "+original+" by renaming it", ciliumRemedy+", then delete this file")
		}
	}
}
