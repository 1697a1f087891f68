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
	"github.com/weftnet/weft/internal/cli/lint"
	"github.com/weftnet/weft/internal/cli/output"
	"github.com/weftnet/weft/internal/cni/cnierr"
	"github.com/weftnet/weft/internal/cni/netconf"
	"github.com/weftnet/weft/internal/cni/plugin/multuscache"
	"github.com/weftnet/weft/internal/facts"
	"github.com/weftnet/weft/internal/host/regular"
)

// nodeConf is a file in confDir.
type nodeConf struct {
	name  string
	types []string        // plugin types
	own   *netconf.Object // the Weft or Multus entry, as the plugin receives it
	err   error           // set if the file is invalid
	alias bool            // the file names Multus, but that binary is weft-cni
}

func (c nodeConf) weft() bool { return c.alias || slices.Contains(c.types, "weft-cni") }

func (c nodeConf) multus() bool { return slices.ContainsFunc(c.types, facts.IsMultus) }

// readConfs reads confDir as runtimes do: *.conf, *.conflist and *.json, sorted by name.
func (d *doctor) readConfs() {
	if d.state != nil {
		d.ConfDir = cmp.Or(d.ConfDir, d.state.State.Paths.ConfDir)
	}
	d.layout = d.root.findLayout(d.ConfDir)
	if d.state == nil && d.ConfDir == "" && d.layout.platform != "generic" {
		d.info("platform", "found the directories of %s; --conf-dir and --bin-dir select others", d.layout.platform)
	}
	d.ConfDir = cmp.Or(d.ConfDir, d.layout.confDir)
	dir := d.root.path(d.ConfDir)
	entries, err := os.ReadDir(dir)
	if err != nil {
		if !errors.Is(err, fs.ErrNotExist) {
			d.skip("%s: %v", d.ConfDir, regular.Cause(err))
		}
		return
	}
	for _, e := range entries {
		if e.IsDir() || e.Name() == conflist.AliasFile || !slices.Contains([]string{".conf", ".conflist", ".json"}, filepath.Ext(e.Name())) {
			continue
		}
		c := d.readNodeConf(filepath.Join(d.ConfDir, e.Name()))
		d.files = append(d.files, c)
	}
	d.parseOwn()
}

// parseOwn parses the first valid Weft configuration. checkConf reports invalid ones.
func (d *doctor) parseOwn() {
	for _, c := range d.files {
		if d.own == nil && c.own != nil && c.weft() {
			d.own, _, _ = netconf.Parse(c.own.Bytes())
		}
	}
}

// findAliases detects weft-cni installed under one of Multus' names.
func (d *doctor) findAliases() {
	for i := range d.files {
		if c := &d.files[i]; c.multus() {
			c.alias = d.isWeft(c.types)
		}
	}
	d.parseOwn()
}

func (d *doctor) readNodeConf(path string) nodeConf {
	c := nodeConf{name: filepath.Base(path)}
	b, err := d.readFile(path)
	if err != nil {
		c.err = err
		return c
	}
	o, err := netconf.ParseObject(b)
	if err != nil {
		c.err = err
		return c
	}
	c.types = typesOf(o)
	if c.own, _ = lint.MetaPlugin(o); c.own != nil {
		return c
	}
	if _, err := netconf.ParseNetwork(b, ""); !errors.Is(err, netconf.ErrNoPlugins) {
		c.err = err
	}
	return c
}

// typesOf returns the plugin types of a conflist or a single-plugin configuration.
func typesOf(o *netconf.Object) (types []string) {
	for _, plugin := range o.Plugins() {
		types = append(types, plugin.Text("type"))
	}
	return types
}

// readFile reads a host file, refusing special and oversized files.
func (d *doctor) readFile(path string) ([]byte, error) {
	b, err := regular.Read(d.root.path(path), netconf.MaxBytes)
	return b, regular.Cause(err)
}

// confData returns a file in ConfDir, or nil if it cannot be read.
func (d *doctor) confData(name string) []byte {
	data, _ := d.readFile(filepath.Join(d.ConfDir, name))
	return data
}

// checkOrder checks that Weft's file sorts first, because runtimes use only the first.
func (d *doctor) checkOrder() {
	const check = "conf order"
	at := slices.IndexFunc(d.files, nodeConf.weft)
	switch {
	case len(d.files) == 0:
		d.add(ResultFault, check, d.ConfDir+" has no CNI configuration, so the node has no pod network", "install a primary CNI plugin, or set --conf-dir if the runtime uses another directory")
	case d.files[0].err != nil:
		d.add(ResultFault, check, fmt.Sprintf("%s sorts first and is invalid: %v", d.files[0].name, output.FirstError(d.files[0].err)), "fix or remove the file; it can prevent all pods from starting")
	case at == 0:
		d.ok(check, "%s is the first of %s", d.files[0].name, output.Count(len(d.files), "configuration"))
	case at > 0:
		d.add(ResultFault, check, fmt.Sprintf("the runtime uses %s (%s), not %s", d.files[0].name, strings.Join(d.files[0].types, ", "), d.files[at].name),
			conflist.OrderRemedy(d.files[0].name, d.confData))
	default:
		d.add(ResultFault, check, fmt.Sprintf("Weft's configuration is missing: the runtime uses %s (%s), so pods get no secondary networks", d.files[0].name, strings.Join(d.files[0].types, ", ")),
			"run weft get node to see why the agent has not written it")
	}
}

// checkConf validates Weft's configurations.
func (d *doctor) checkConf() {
	for _, c := range d.files {
		if c.own == nil || !c.weft() {
			continue
		}
		_, warnings, err := netconf.Parse(c.own.Bytes())
		for _, f := range cnierr.All(err) {
			d.add(ResultFault, "conf", c.name+": "+f.Error(), "fix the file, or restart the agent if it generated the file")
		}
		for _, w := range warnings {
			d.add(ResultWarn, "conf", fmt.Sprintf("%s: %s", c.name, (&cnierr.Error{Object: w.Object, Field: w.Field, Text: w.Text}).Error()), "")
		}
		if err == nil && len(warnings) == 0 {
			d.ok("conf", "%s is valid", c.name)
		}
	}
}

// checkPrimary validates the default network's configuration.
func (d *doctor) checkPrimary() {
	const check = "primary"
	path := ""
	switch {
	case d.own != nil:
		path = d.own.PrimaryConf
	case d.state != nil:
		path = d.state.State.Conf.Primary
	}
	if path == "" {
		switch {
		case d.own == nil:
		case d.own.ClusterNetwork != "":
			d.info(check, "the default network is %s", d.own.ClusterNetwork)
		case len(d.own.Delegates) > 0:
			d.ok(check, "the default network %s is defined inline", d.own.Delegates[0].Name)
		}
		return
	}
	const remedy = "check the primary CNI plugin's pod; Weft reports the network as not ready until this file is valid"
	b, err := d.readFile(path)
	if err != nil {
		d.add(ResultFault, check, fmt.Sprintf("%s: %v", path, err), remedy)
		return
	}
	network, err := netconf.ParseNetwork(b, "")
	if err != nil {
		d.add(ResultFault, check, fmt.Sprintf("%s: %s", path, output.FirstError(err)), remedy)
		return
	}
	d.ok(check, "%s, network %s", path, network.Name)
}

// checkMultus reports files left over from Multus.
func (d *doctor) checkMultus() {
	const check = "multus"
	d.checkOrderForCRIO()
	report := func(what, remedy string) {
		if len(d.files) > 0 && d.files[0].name == multus.Before {
			d.info(check, "%s belongs to Multus, which Weft has replaced", what)
		} else {
			d.add(ResultWarn, check, what+" belongs to Multus", remedy)
		}
	}
	for _, c := range d.files {
		if c.multus() && !c.alias {
			report(c.name+" in "+d.ConfDir, "delete Multus' DaemonSet, then the file: docs/migrate/multus.md")
		}
	}
	for _, path := range []string{filepath.Join(d.ConfDir, "multus.d"), "/run/multus/multus.sock"} {
		if _, err := os.Lstat(d.root.path(path)); err == nil {
			report(path, "delete Multus' DaemonSet, then remove this path")
		}
	}
	own := cmp.Or(d.own, netconf.Defaults())
	left, err := multuscache.List(d.root.path(own.CNIDir))
	switch {
	case err != nil:
		d.skip("Multus' cache in %s: %v", own.CNIDir, regular.Cause(err))
	case len(left) > 0:
		d.info(check, "%s in %s: Weft uses and removes each when its pod is deleted", output.Count(len(left), "Multus cache file"), own.CNIDir)
	}
}

func (d *doctor) runsCRIO() bool {
	return slices.ContainsFunc([]string{"/run/crio/crio.sock", "/var/run/crio/crio.sock"}, func(path string) bool {
		_, err := os.Lstat(d.root.path(path))
		return err == nil
	})
}

// checkOrderForCRIO warns if CRI-O still loads Multus' file, but no longer as its default network.
func (d *doctor) checkOrderForCRIO() {
	if i := slices.IndexFunc(d.files, nodeConf.multus); i > 0 && d.files[0].weft() && d.runsCRIO() {
		d.addAt(ResultWarn, "conf order", "file "+d.files[i].name, "", "sorts after Weft's file; "+crioDeletes,
			"recreate those pods, or remove Multus and this file: docs/migrate/multus.md")
	}
}

// isWeft reports whether the Multus binary among types is really weft-cni.
func (d *doctor) isWeft(types []string) bool {
	for _, name := range types {
		if at, err := d.root.findPlugin(name, d.BinDir); err == nil && (name == "multus" || name == "multus-shim") {
			pkg, _, err := buildInfo(at)
			return err == nil && strings.HasSuffix(pkg, "/cmd/weft-cni")
		}
	}
	return false
}

// checkCilium looks for Weft or Multus configurations that Cilium has renamed.
func (d *doctor) checkCilium() {
	entries, _ := os.ReadDir(d.root.path(d.ConfDir)) // readConfs reports the error
	for _, e := range entries {
		original, renamed := strings.CutSuffix(e.Name(), ".cilium_bak")
		if !renamed {
			continue
		}
		path := filepath.Join(d.ConfDir, e.Name())
		c := d.readNodeConf(path)
		result := faultIf(c.weft() && !slices.ContainsFunc(d.files, nodeConf.weft)) // the copy may predate the setting's change
		if c.weft() || c.multus() {
			d.addAt(result, "cilium", "file "+path, "", "Cilium disabled "+original+" by renaming it", ciliumRemedy+", then delete this file")
		}
	}
}
