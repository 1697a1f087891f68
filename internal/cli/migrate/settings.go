// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package migrate

import (
	"cmp"
	"context"
	"encoding/json"
	"maps"
	"path"
	"slices"
	"strconv"
	"strings"

	"github.com/weftnet/weft/internal/agent/cni/conflist"
	"github.com/weftnet/weft/internal/agent/cni/multus"
	"github.com/weftnet/weft/internal/cli/checks"
	"github.com/weftnet/weft/internal/cli/daemonset"
	"github.com/weftnet/weft/internal/cli/doctor"
	"github.com/weftnet/weft/internal/cli/lint"
	"github.com/weftnet/weft/internal/cli/output"
	"github.com/weftnet/weft/internal/cni/cnierr"
	"github.com/weftnet/weft/internal/cni/netconf"
)

const (
	settingsRemedy = "add them to weft-values.yaml under agent.config.cni, above all namespaceIsolation; docs/migrate/multus.md shows how to check a node's files"
	primaryRemedy  = "put the primary network's configuration into a file in the CNI directory of each node, and name it in agent.config.cni.primaryConf"
)

// multusSettings is Multus' configuration, as far as the API server shows it.
type multusSettings struct {
	keys            *netconf.Object // as Multus reads them
	cni             *netconf.Object // the same as the Helm value agent.config.cni
	confDir, binDir string          // on the host
	files           []string        // the names that Multus' file can have
}

// readSettings reads Multus' flags and ConfigMap. The platform supplies the directories that they do not show.
func (c *clusterMigration) readSettings(ctx context.Context, m *daemonset.Multus, platform string) *multusSettings {
	s := &multusSettings{keys: flagKeys(m.Flags), cni: &netconf.Object{}, files: []string{multus.File, multus.File + "list"}}
	confDir := cmp.Or(m.Flags["cni-conf-dir"], "/host"+daemonset.MultusConfDir)
	file := cmp.Or(m.Flags["multus-conf-file"], "auto")
	switch {
	case m.Thick && !m.HasOldFlags():
		s.keys.Merge(c.readKeys(ctx, m, cmp.Or(m.Flags["config"], path.Join(daemonset.MultusConfDir, daemonset.MultusDaemonConf))))
		confDir = cmp.Or(s.keys.Text("cniConfigDir"), confDir)
		file = cmp.Or(s.keys.Text("multusConfigFile"), "auto")
	case file != "auto":
		s.keys = c.readKeys(ctx, m, file) // Multus then ignores its flags for these keys
	case m.OwnScript:
		c.AddAt(doctor.ResultWarn, checks.MultusSettings, m.String(), "", "starts Multus with a script, whose settings cannot be read", settingsRemedy)
	}
	if file != "auto" {
		s.files = []string{path.Base(file)}
	}
	usualConfDir, usualBinDir := doctor.Directories(platform)
	s.confDir = cmp.Or(m.HostPath(confDir), usualConfDir)
	s.binDir = cmp.Or(m.BinDir(), usualBinDir)
	c.carryPrimary(m, s)
	c.carryKeys(m, s)
	return s
}

// flagKeys returns the keys that the flags of Multus' entry point stand for.
func flagKeys(flags map[string]string) *netconf.Object {
	texts := map[string]string{
		"global-namespaces": "globalNamespaces", "multus-log-level": "logLevel", "multus-log-file": "logFile", "additional-bin-dir": "binDir",
		"readiness-indicator-file": "readinessindicatorfile", "multus-master-cni-file-name": "multusMasterCNI", "multus-autoconfig-dir": "multusAutoconfigDir",
	}
	switches := map[string]string{"namespace-isolation": "namespaceIsolation", "multus-log-to-stderr": "logToStderr"}
	keys := &netconf.Object{}
	for _, name := range slices.Sorted(maps.Keys(flags)) {
		on, err := strconv.ParseBool(flags[name])
		switch {
		case texts[name] != "":
			keys.Set(texts[name], netconf.String(flags[name]))
		case switches[name] != "" && err == nil:
			keys.Set(switches[name], json.RawMessage(strconv.FormatBool(on)))
		}
	}
	return keys
}

// readKeys returns the keys in a file of Multus' container, or none.
func (c *clusterMigration) readKeys(ctx context.Context, m *daemonset.Multus, file string) *netconf.Object {
	var o *netconf.Object
	text, err := m.ReadFile(ctx, c.api, file)
	if err == nil {
		o, err = netconf.ParseObject(text)
	}
	if err != nil {
		c.AddAt(doctor.ResultWarn, checks.MultusSettings, m.String(), "", "cannot read the settings in "+file+": "+output.FirstError(err), settingsRemedy)
		return &netconf.Object{}
	}
	if own, _ := lint.MetaPlugin(o); own != nil {
		o = own
	}
	keys := &netconf.Object{}
	for _, key := range o.Keys() {
		raw, _ := o.Get(key)
		keys.Set(spelling(key), raw)
	}
	return keys
}

// spelling returns a key as Weft spells it. Multus ignores letter case.
func spelling(key string) string {
	for _, k := range netconf.Keys() {
		if strings.EqualFold(k.Name, key) {
			return k.Name
		}
	}
	return key
}

// carryPrimary makes Weft choose the primary network that Multus has chosen.
func (c *clusterMigration) carryPrimary(m *daemonset.Multus, s *multusSettings) {
	dir := cmp.Or(m.HostPath(s.keys.Text("multusAutoconfigDir")), s.confDir)
	file := s.keys.Text("clusterNetwork")
	if m.Thick && path.IsAbs(file) {
		file = cmp.Or(m.HostPath(file), file)
	}
	if name := s.keys.Text("multusMasterCNI"); file == "" && name != "" {
		file = path.Join(dir, name)
	}
	_, inline := s.keys.Get("delegates")
	switch {
	case m.Flags["rename-conf-file"] == "true":
		c.AddAt(doctor.ResultFault, checks.MultusSettings, m.String(), "--rename-conf-file", "hides the primary network's file from Weft",
			"remove the flag, and on each node remove the ending .old from that file's name")
	case path.Dir(file) == s.confDir && path.Ext(file) != "":
		s.cni.Set("primaryConf", netconf.String(file))
	case file != "":
		c.AddAt(doctor.ResultFault, checks.MultusSettings, m.String(), "", "the primary network is "+file+", which is not a file in "+s.confDir, primaryRemedy)
	case dir != s.confDir:
		c.AddAt(doctor.ResultFault, checks.MultusSettings, m.String(), "", "the primary network's file is in "+dir+", but Weft looks in "+s.confDir, primaryRemedy)
	case inline:
		c.AddAt(doctor.ResultWarn, checks.MultusSettings, m.String(), "delegates", "defines the primary network inline, but Weft takes it from a file in "+s.confDir,
			"if an agent finds no such file, or another network, "+primaryRemedy)
	}
}

// carryKeys copies the keys that the agent passes on to weft-cni.
func (c *clusterMigration) carryKeys(m *daemonset.Multus, s *multusSettings) {
	keys := &netconf.Object{}
	if m.Thick { // its defaults are paths in the container too
		keys.Set("cniDir", netconf.String(netconf.DefaultCNIDir))
	}
	keys.Merge(s.keys)
	if !m.Thick && keys.Text("clusterNetwork") == "" {
		keys.Delete("defaultNetworks") // Multus ignores it then
	}
	var carried []string
	for _, key := range keys.Keys() {
		raw, _ := keys.Get(key)
		if m.Thick && slices.Contains(pathKeys, key) {
			raw = c.hostValue(m, key, keys.Text(key))
		}
		switch {
		case key == "binDir" && keys.Text(key) != "" && path.Clean(keys.Text(key)) != s.binDir:
			c.AddAt(doctor.ResultWarn, checks.MultusSettings, m.String(), key, "is "+keys.Text(key)+", but Weft searches only "+s.binDir+" and the runtime's directories",
				"copy the plugins that your networks use to "+s.binDir)
		case conflist.CheckExtraKey(key) != nil, isDefault(key, string(raw)):
		default:
			s.cni.Set(agentKey(key), raw)
			carried = append(carried, key)
			c.checkValue(m, key, raw)
		}
	}
	if len(carried) > 0 {
		c.OK(checks.MultusSettings, "carried over to Weft's values: %s", strings.Join(carried, ", "))
	}
}

// pathKeys are the keys that thick Multus reads as paths in its container.
var pathKeys = []string{"cniDir", "confDir", "logFile", "readinessindicatorfile"}

// hostValue returns the host's path for one of pathKeys, or an empty string.
func (c *clusterMigration) hostValue(m *daemonset.Multus, key, file string) json.RawMessage {
	host := m.HostPath(file)
	switch {
	case host != "" || file == "":
	case key == "cniDir":
		c.AddAt(doctor.ResultWarn, checks.MultusSettings, m.String(), key, file+" is not on the host, so Weft cannot release the secondary addresses of Multus' pods",
			"drain each node before Weft takes it")
	default:
		c.Info(checks.MultusSettings, "%s is not carried over, because %s exists only in Multus' container", key, file)
	}
	return netconf.String(host)
}

// checkValue reports a value with which the agent would not start.
func (c *clusterMigration) checkValue(m *daemonset.Multus, key string, raw json.RawMessage) {
	conf := &netconf.Object{}
	conf.Set(key, raw)
	_, _, err := netconf.Parse(conf.Bytes())
	for _, cniErr := range cnierr.All(err) {
		if strings.HasPrefix(cniErr.Field, key) {
			c.AddAt(doctor.ResultFault, checks.MultusSettings, m.String(), cniErr.Field, cniErr.Text, "correct the value in weft-values.yaml")
		}
	}
}

// agentKey returns the name of a Multus key in the agent's section cni, where confDir is the runtime's directory.
func agentKey(key string) string {
	if key == "confDir" {
		return "networkConfDir"
	}
	return key
}
